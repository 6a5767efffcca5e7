version: "2"
run:
  timeout: 20m
  tests: true
linters:
  default: none
  enable:
    - bodyclose
    - copyloopvar
    - depguard
    - errcheck
    - errorlint
    - funlen
    - govet
    - ineffassign
    - misspell
    - nolintlint
    - revive
    - staticcheck
    - unconvert
    - unparam
    - unused
    - usestdlibvars
  settings:
    errcheck:
      exclude-functions:
        # A Close error at the end of a test or a command is not actionable.
        - (*github.com/lockctl/lockctl/recipes.Client).Close
        - (io.Closer).Close
        - (*database/sql.DB).Close
        - (*database/sql.Rows).Close
        - (github.com/lockctl/lockctl/operate.Service).Close
        - (*os.File).Close
        - (net.Conn).Close
        - (net.Listener).Close
        - (*go.etcd.io/etcd/client/v3.Client).Close
        - (*go.etcd.io/etcd/client/v3/concurrency.Session).Close
        # Sleep returns only the context's error. A caller that ignores it checks the context itself.
        - github.com/lockctl/lockctl/internal/concurrency/retry.Sleep
        # These fail the test themselves, and return the matched error for further assertions.
        - github.com/lockctl/lockctl/internal/testing/locktest.RequireHeldBy
        - github.com/lockctl/lockctl/internal/testing/locktest.RequireLost
        # Writes to standard output and standard error.
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
    funlen:
      lines: 70
      statements: 60
      ignore-comments: true
    nolintlint:
      require-explanation: true
      require-specific: true
    revive:
      rules:
        - name: exported
        - name: package-comments
        - name: error-strings
        - name: error-naming
        - name: context-as-argument
        - name: increment-decrement
        - name: var-naming
        - name: receiver-naming
        - name: blank-imports
        - name: dot-imports
        - name: indent-error-flow
        - name: superfluous-else
        - name: unreachable-code
        - name: redefines-builtin-id
    depguard:
      # The import graph from docs/design/architecture.md. Any import that is not listed is denied.
      rules:
        driver:
          list-mode: strict
          files: ["**/recipes/driver/*.go", "!$test"]
          allow: ["$gostd"]
        recipes:
          list-mode: strict
          files: ["**/recipes/*.go", "!$test"]
          allow:
            - $gostd
            - github.com/lockctl/lockctl/internal/concurrency/lifetime
            - github.com/lockctl/lockctl/internal/text/oneline
            - github.com/lockctl/lockctl/internal/concurrency/retry
            - github.com/lockctl/lockctl/internal/text/strictjson
            - github.com/lockctl/lockctl/internal/input/weblink
            - github.com/lockctl/lockctl/recipes/driver
        election:
          list-mode: strict
          files: ["**/election/*.go", "!$test"]
          allow:
            - $gostd
            - github.com/lockctl/lockctl/internal/text/oneline
            - github.com/lockctl/lockctl/internal/concurrency/retry
            - github.com/lockctl/lockctl/internal/text/strictjson
            - github.com/lockctl/lockctl/internal/text/termtext
            - github.com/lockctl/lockctl/recipes$
        job:
          list-mode: strict
          files: ["**/job/*.go", "!$test"]
          allow:
            - $gostd
            - github.com/lockctl/lockctl/internal/input/cronexpr
            - github.com/lockctl/lockctl/internal/text/oneline
            - github.com/lockctl/lockctl/internal/input/parse
            - github.com/lockctl/lockctl/internal/concurrency/retry
            - github.com/lockctl/lockctl/internal/text/strictjson
            - github.com/lockctl/lockctl/internal/text/termtext
            - github.com/lockctl/lockctl/job/internal/clock
            - github.com/lockctl/lockctl/recipes$
            - github.com/lockctl/lockctl/recipes/driver
            - github.com/robfig/cron/v3
        gocronlock:
          list-mode: strict
          files: ["**/job/gocronlock/*.go", "!$test"]
          allow:
            - $gostd
            - github.com/lockctl/lockctl/election$
            - github.com/lockctl/lockctl/recipes$
            - github.com/go-co-op/gocron/v2
        retry:
          list-mode: strict
          files: ["**/internal/concurrency/retry/*.go", "!$test"]
          allow: ["$gostd"]
        lifetime:
          list-mode: strict
          files: ["**/internal/concurrency/lifetime/*.go", "!$test"]
          allow: ["$gostd"]
        clock:
          list-mode: strict
          files: ["**/job/internal/clock/*.go", "!$test"]
          allow: ["$gostd"]
        ratelimit:
          list-mode: strict
          files: ["**/ratelimit/*.go", "!$test"]
          allow:
            - $gostd
            - github.com/lockctl/lockctl/internal/concurrency/lifetime
            - github.com/lockctl/lockctl/internal/concurrency/retry
            - github.com/lockctl/lockctl/internal/input/parse
            - github.com/lockctl/lockctl/recipes$
            - github.com/lockctl/lockctl/recipes/driver
        httplimit:
          list-mode: strict
          files: ["**/ratelimit/httplimit/*.go", "!$test"]
          allow:
            - $gostd
            - github.com/lockctl/lockctl/ratelimit$
            - github.com/lockctl/lockctl/recipes$
        echolimit:
          list-mode: strict
          files: ["**/ratelimit/echolimit/*.go", "!$test"]
          allow:
            - $gostd
            - github.com/lockctl/lockctl/ratelimit
            - github.com/labstack/echo/v4
        grpclimit:
          list-mode: strict
          files: ["**/ratelimit/grpclimit/*.go", "!$test"]
          allow:
            - $gostd
            - github.com/lockctl/lockctl/ratelimit$
            - github.com/lockctl/lockctl/recipes$
            - google.golang.org/grpc
        memory:
          list-mode: strict
          files: ["**/recipes/memory/*.go", "!$test"]
          allow:
            - $gostd
            - github.com/lockctl/lockctl/recipes$
            - github.com/lockctl/lockctl/recipes/driver
        etcd:
          list-mode: strict
          files: ["**/lockctl/etcd/*.go", "**/etcd/*.go", "!$test"]
          allow:
            - $gostd
            - github.com/lockctl/lockctl/internal/doctor/checkup
            - github.com/lockctl/lockctl/internal/concurrency/lifetime
            - github.com/lockctl/lockctl/internal/concurrency/retry
            - github.com/lockctl/lockctl/recipes$
            - github.com/lockctl/lockctl/recipes/driver
            - github.com/lockctl/lockctl/internal/connect/backendurl
            - github.com/lockctl/lockctl/internal/connect/reach
            - github.com/lockctl/lockctl/internal/connect/reload
            - github.com/lockctl/lockctl/internal/connect/tlsconfig
            - go.etcd.io/etcd/api/v3
            - go.etcd.io/etcd/client/v3
            - go.uber.org/zap
            - google.golang.org/grpc
        zk:
          list-mode: strict
          files: ["**/zk/*.go", "!$test"]
          allow:
            - $gostd
            - github.com/lockctl/lockctl/internal/doctor/checkup
            - github.com/lockctl/lockctl/internal/concurrency/lifetime
            - github.com/lockctl/lockctl/internal/text/oneline
            - github.com/lockctl/lockctl/internal/input/parse
            - github.com/lockctl/lockctl/internal/concurrency/retry
            - github.com/lockctl/lockctl/recipes$
            - github.com/lockctl/lockctl/recipes/driver
            - github.com/lockctl/lockctl/internal/connect/backendurl
            - github.com/lockctl/lockctl/internal/connect/reach
            - github.com/lockctl/lockctl/internal/connect/reload
            - github.com/lockctl/lockctl/internal/connect/tlsconfig
            - github.com/lockctl/lockctl/zk/internal/wire
            - github.com/go-zookeeper/zk
        zk-wire:
          list-mode: strict
          files: ["**/zk/internal/wire/*.go", "!$test"]
          allow:
            - $gostd
            - github.com/lockctl/lockctl/internal/concurrency/lifetime
            - github.com/lockctl/lockctl/internal/connect/reload
            - github.com/lockctl/lockctl/internal/concurrency/retry
            - github.com/lockctl/lockctl/internal/connect/tlsconfig
            - github.com/lockctl/lockctl/recipes/driver
            - github.com/go-zookeeper/zk
        sqldb:
          list-mode: strict
          files: ["**/sqldb/*.go", "!$test"]
          allow:
            - $gostd
            - github.com/lockctl/lockctl/internal/connect/backendurl
            - github.com/lockctl/lockctl/internal/input/parse
            - github.com/lockctl/lockctl/internal/connect/reach
            - github.com/lockctl/lockctl/internal/text/lazyregexp
            - github.com/lockctl/lockctl/internal/text/oneline
            - github.com/lockctl/lockctl/internal/concurrency/retry
            - github.com/lockctl/lockctl/internal/connect/reload
            - github.com/lockctl/lockctl/internal/doctor/scratch
            - github.com/lockctl/lockctl/internal/txstore
            - github.com/lockctl/lockctl/recipes$
            - github.com/lockctl/lockctl/recipes/driver
        txstore:
          list-mode: strict
          files: ["**/internal/txstore/*.go", "!$test"]
          allow:
            - $gostd
            - github.com/lockctl/lockctl/internal/text/oneline
            - github.com/lockctl/lockctl/internal/concurrency/retry
            - github.com/lockctl/lockctl/recipes$
            - github.com/lockctl/lockctl/recipes/driver
        databases:
          list-mode: strict
          files: ["**/sqldb/internal/routines/*.go", "**/sqldb/postgres/*.go", "**/sqldb/mysql/*.go", "**/sqldb/sqlite/*.go", "!$test"]
          allow:
            - $gostd
            - github.com/lockctl/lockctl/internal/doctor/checkup
            - github.com/lockctl/lockctl/internal/connect/backendurl
            - github.com/lockctl/lockctl/internal/input/parse
            - github.com/lockctl/lockctl/internal/database/pooler
            - github.com/lockctl/lockctl/internal/database/publication
            - github.com/lockctl/lockctl/internal/connect/reach
            - github.com/lockctl/lockctl/internal/text/lazyregexp
            - github.com/lockctl/lockctl/internal/text/oneline
            - github.com/lockctl/lockctl/internal/concurrency/retry
            - github.com/lockctl/lockctl/internal/database/sparepool
            - github.com/lockctl/lockctl/internal/database/sqlitefile
            - github.com/lockctl/lockctl/internal/connect/tlsconfig
            - github.com/lockctl/lockctl/recipes$
            - github.com/lockctl/lockctl/recipes/driver
            - github.com/lockctl/lockctl/internal/txstore
            - github.com/lockctl/lockctl/sqldb$
            - github.com/lockctl/lockctl/sqldb/internal/routines
            - github.com/go-sql-driver/mysql
            - github.com/jackc/pgx/v5
            - modernc.org/sqlite
        record:
          list-mode: strict
          files: ["**/record/*.go", "!$test"]
          allow:
            - $gostd
            - github.com/lockctl/lockctl/internal/text/oneline
            - github.com/lockctl/lockctl/internal/database/pooler
            - github.com/lockctl/lockctl/internal/database/publication
            - github.com/lockctl/lockctl/internal/concurrency/retry
            - github.com/lockctl/lockctl/job$
            - github.com/lockctl/lockctl/recipes$
        redis:
          list-mode: strict
          files: ["**/redis/*.go", "!$test"]
          allow:
            - $gostd
            - github.com/lockctl/lockctl/internal/doctor/checkup
            - github.com/lockctl/lockctl/internal/concurrency/lifetime
            - github.com/lockctl/lockctl/internal/text/lazyregexp
            - github.com/lockctl/lockctl/internal/text/oneline
            - github.com/lockctl/lockctl/internal/input/parse
            - github.com/lockctl/lockctl/internal/concurrency/retry
            - github.com/lockctl/lockctl/recipes$
            - github.com/lockctl/lockctl/recipes/driver
            - github.com/lockctl/lockctl/internal/connect/backendurl
            - github.com/lockctl/lockctl/internal/connect/reach
            - github.com/lockctl/lockctl/internal/connect/reload
            - github.com/lockctl/lockctl/internal/doctor/scratch
            - github.com/lockctl/lockctl/internal/connect/tlsconfig
            - github.com/lockctl/lockctl/internal/txstore
            - github.com/redis/go-redis/v9
        dynamodb:
          list-mode: strict
          files: ["**/dynamodb/*.go", "!$test"]
          allow:
            - $gostd
            - github.com/lockctl/lockctl/internal/doctor/checkup
            - github.com/lockctl/lockctl/internal/connect/authgrace
            - github.com/lockctl/lockctl/internal/connect/backendurl
            - github.com/lockctl/lockctl/internal/connect/envproxy
            - github.com/lockctl/lockctl/internal/connect/reach
            - github.com/lockctl/lockctl/internal/text/oneline
            - github.com/lockctl/lockctl/internal/concurrency/retry
            - github.com/lockctl/lockctl/internal/doctor/scratch
            - github.com/lockctl/lockctl/recipes$
            - github.com/lockctl/lockctl/recipes/driver
            - github.com/aws/aws-sdk-go-v2
            - github.com/aws/smithy-go
        k8s:
          list-mode: strict
          files: ["**/k8s/*.go", "**/internal/connect/kubeapi/*.go", "**/cmd/internal/runner/podlabel/*.go", "!$test"]
          allow:
            - $gostd
            - github.com/lockctl/lockctl/internal/doctor/checkup
            - github.com/lockctl/lockctl/internal/connect/authgrace
            - github.com/lockctl/lockctl/internal/connect/backendurl
            - github.com/lockctl/lockctl/internal/connect/kubeapi
            - github.com/lockctl/lockctl/internal/connect/reach
            - github.com/lockctl/lockctl/internal/text/lazyregexp
            - github.com/lockctl/lockctl/internal/text/oneline
            - github.com/lockctl/lockctl/internal/concurrency/retry
            - github.com/lockctl/lockctl/internal/text/termtext
            - github.com/lockctl/lockctl/recipes$
            - github.com/lockctl/lockctl/recipes/driver
            - github.com/go-logr/logr
            - k8s.io/apimachinery
            - k8s.io/client-go/rest
            - k8s.io/client-go/tools/clientcmd
            - k8s.io/client-go/util/connrotation
            - k8s.io/klog/v2
        slogtrace:
          list-mode: strict
          files: ["**/telemetry/slogtrace/*.go", "**/telemetry/internal/terms/*.go", "!$test"]
          allow:
            - $gostd
            - github.com/lockctl/lockctl/recipes$
            - github.com/lockctl/lockctl/telemetry/internal/terms
        oteltrace:
          list-mode: strict
          files: ["**/telemetry/oteltrace/*.go", "!$test"]
          allow:
            - $gostd
            - github.com/lockctl/lockctl/internal/text/namegroup
            - github.com/lockctl/lockctl/recipes$
            - github.com/lockctl/lockctl/telemetry/internal/terms
            - go.opentelemetry.io/otel$
            - go.opentelemetry.io/otel/attribute
            - go.opentelemetry.io/otel/codes
            - go.opentelemetry.io/otel/metric
            - go.opentelemetry.io/otel/trace
        promtrace:
          list-mode: strict
          files: ["**/telemetry/promtrace/*.go", "!$test"]
          allow:
            - $gostd
            - github.com/lockctl/lockctl/internal/text/namegroup
            - github.com/lockctl/lockctl/recipes$
            - github.com/lockctl/lockctl/telemetry/internal/terms
            - github.com/prometheus/client_golang/prometheus
        operate:
          list-mode: strict
          files: ["**/operate/*.go", "!$test"]
          allow:
            - $gostd
            - github.com/lockctl/lockctl/internal/format/human
            - github.com/lockctl/lockctl/internal/concurrency/retry
            - github.com/lockctl/lockctl/internal/input/parse
            - github.com/lockctl/lockctl/job$
            - github.com/lockctl/lockctl/ratelimit$
            - github.com/lockctl/lockctl/recipes$
        problems:
          list-mode: strict
          files: ["**/problems/*.go", "!$test"]
          allow:
            - $gostd
            - github.com/lockctl/lockctl/election$
            - github.com/lockctl/lockctl/internal/connect/backendurl
            - github.com/lockctl/lockctl/internal/text/errorclass
            - github.com/lockctl/lockctl/internal/input/parse
            - github.com/lockctl/lockctl/internal/input/yamlfile
            - github.com/lockctl/lockctl/job$
            - github.com/lockctl/lockctl/recipes$
            - go.yaml.in/yaml/v3
        webhook:
          list-mode: strict
          files: ["**/problems/webhook/*.go", "!$test"]
          allow:
            - $gostd
            - github.com/lockctl/lockctl/internal/connect/envproxy
            - github.com/lockctl/lockctl/internal/text/lazyregexp
            - github.com/lockctl/lockctl/internal/connect/reload
            - github.com/lockctl/lockctl/internal/concurrency/retry
            - github.com/lockctl/lockctl/internal/text/termtext
            - github.com/lockctl/lockctl/problems$
        console:
          list-mode: strict
          files: ["**/console/*.go", "!$test"]
          allow:
            - $gostd
            - github.com/lockctl/lockctl/console/access$
            - github.com/lockctl/lockctl/console/internal/
            - github.com/lockctl/lockctl/internal/format/human
            - github.com/lockctl/lockctl/internal/text/lazyregexp
            - github.com/lockctl/lockctl/internal/history/recordlist
            - github.com/lockctl/lockctl/internal/concurrency/retry
            - github.com/lockctl/lockctl/internal/input/spelling
            - github.com/lockctl/lockctl/internal/format/statecsv
            - github.com/lockctl/lockctl/internal/statejson
            - github.com/lockctl/lockctl/internal/text/termtext
            - github.com/lockctl/lockctl/internal/input/parse
            - github.com/lockctl/lockctl/operate$
            - github.com/lockctl/lockctl/problems$
            - github.com/lockctl/lockctl/recipes$
            - github.com/lockctl/lockctl/record$
            - github.com/a-h/templ
            - github.com/labstack/echo/v4
            - github.com/prometheus/client_golang/prometheus$
        console-stream:
          list-mode: strict
          files: ["**/console/internal/stream/*.go", "!$test"]
          allow:
            - $gostd
            - github.com/lockctl/lockctl/console/internal/live$
            - github.com/lockctl/lockctl/console/internal/ui
            - github.com/lockctl/lockctl/internal/concurrency/retry
            - github.com/gorilla/websocket
        console-ui:
          list-mode: strict
          files: ["**/console/internal/ui/*.go", "!$test"]
          allow:
            - $gostd
            - github.com/lockctl/lockctl/console/internal/action
            - github.com/lockctl/lockctl/console/internal/alerts
            - github.com/lockctl/lockctl/console/internal/history
            - github.com/lockctl/lockctl/console/internal/live$
            - github.com/lockctl/lockctl/election$
            - github.com/lockctl/lockctl/internal/format/human
            - github.com/lockctl/lockctl/internal/text/lazyregexp
            - github.com/lockctl/lockctl/internal/input/parse
            - github.com/lockctl/lockctl/internal/concurrency/retry
            - github.com/lockctl/lockctl/internal/statejson
            - github.com/lockctl/lockctl/internal/text/termtext
            - github.com/lockctl/lockctl/internal/input/weblink
            - github.com/lockctl/lockctl/job$
            - github.com/lockctl/lockctl/problems$
            - github.com/lockctl/lockctl/ratelimit$
            - github.com/lockctl/lockctl/recipes$
            - github.com/lockctl/lockctl/record$
            - github.com/a-h/templ
        console-metrics:
          list-mode: strict
          files: ["**/console/internal/metrics/*.go", "!$test"]
          allow:
            - $gostd
            - github.com/lockctl/lockctl/console/internal/alerts
            - github.com/lockctl/lockctl/console/internal/history
            - github.com/lockctl/lockctl/console/internal/live$
            - github.com/lockctl/lockctl/election$
            - github.com/lockctl/lockctl/internal/text/namegroup
            - github.com/lockctl/lockctl/job$
            - github.com/lockctl/lockctl/problems$
            - github.com/lockctl/lockctl/ratelimit$
            - github.com/lockctl/lockctl/recipes$
            - github.com/prometheus/client_golang/prometheus
        console-action:
          list-mode: strict
          files: ["**/console/internal/action/*.go", "!$test"]
          allow:
            - $gostd
            - github.com/lockctl/lockctl/console/access$
            - github.com/lockctl/lockctl/console/internal/live$
            - github.com/lockctl/lockctl/console/internal/redact
            - github.com/lockctl/lockctl/internal/text/errorclass
            - github.com/lockctl/lockctl/internal/format/human
            - github.com/lockctl/lockctl/internal/concurrency/retry
            - github.com/lockctl/lockctl/internal/statejson
            - github.com/lockctl/lockctl/internal/text/termtext
            - github.com/lockctl/lockctl/internal/input/parse
            - github.com/lockctl/lockctl/job$
            - github.com/lockctl/lockctl/operate$
            - github.com/lockctl/lockctl/ratelimit$
            - github.com/lockctl/lockctl/recipes$
        console-history:
          list-mode: strict
          files: ["**/console/internal/history/*.go", "!$test"]
          allow:
            - $gostd
            - github.com/lockctl/lockctl/console/internal/alerts
            - github.com/lockctl/lockctl/internal/concurrency/retry
            - github.com/lockctl/lockctl/internal/statejson
            - github.com/lockctl/lockctl/problems$
            - github.com/lockctl/lockctl/recipes$
            - github.com/lockctl/lockctl/record$
        console-alerts:
          list-mode: strict
          files: ["**/console/internal/alerts/*.go", "!$test"]
          allow:
            - $gostd
            - github.com/lockctl/lockctl/console/internal/live$
            - github.com/lockctl/lockctl/console/internal/redact
            - github.com/lockctl/lockctl/internal/concurrency/retry
            - github.com/lockctl/lockctl/job$
            - github.com/lockctl/lockctl/problems$
            - github.com/lockctl/lockctl/recipes$
        console-redact:
          list-mode: strict
          files: ["**/console/internal/redact/*.go", "!$test"]
          allow:
            - $gostd
            - github.com/lockctl/lockctl/console/access$
            - github.com/lockctl/lockctl/console/internal/live$
            - github.com/lockctl/lockctl/election$
            - github.com/lockctl/lockctl/job$
            - github.com/lockctl/lockctl/ratelimit$
            - github.com/lockctl/lockctl/recipes$
        console-live: # the model knows nothing about HTML, HTTP, WebSockets or metrics
          list-mode: strict
          files: ["**/console/internal/live/*.go", "!$test"]
          allow:
            - $gostd
            - github.com/lockctl/lockctl/election$
            - github.com/lockctl/lockctl/internal/format/human
            - github.com/lockctl/lockctl/internal/text/lazyregexp
            - github.com/lockctl/lockctl/internal/concurrency/retry
            - github.com/lockctl/lockctl/internal/statejson
            - github.com/lockctl/lockctl/job$
            - github.com/lockctl/lockctl/ratelimit$
            - github.com/lockctl/lockctl/recipes$
            - github.com/tidwall/btree
        cli-serve: # each CLI subpackage may import only the listed subpackages
          list-mode: lax
          files: ["**/cmd/internal/serve/*.go", "**/cmd/internal/serve/demo/*.go", "!$test"]
          allow:
            - github.com/lockctl/lockctl/cmd/internal/backend
            - github.com/lockctl/lockctl/cmd/internal/cmdutil
            - github.com/lockctl/lockctl/cmd/internal/history
            - github.com/lockctl/lockctl/cmd/internal/interrupt
            - github.com/lockctl/lockctl/cmd/internal/serve/demo
          deny: &cli-layers
            - pkg: github.com/lockctl/lockctl/cmd/internal/cli
              desc: this import points upward or sideways; see the layers in cmd/internal/cli/cli.go
        cli-runner:
          list-mode: lax
          files: ["**/cmd/internal/runner/*.go", "**/cmd/internal/runner/*/*.go", "!$test"]
          allow:
            - github.com/lockctl/lockctl/cmd/internal/backend
            - github.com/lockctl/lockctl/cmd/internal/cmdutil
            - github.com/lockctl/lockctl/cmd/internal/interrupt
            - github.com/lockctl/lockctl/cmd/internal/output
            - github.com/lockctl/lockctl/cmd/internal/runner/
          deny: *cli-layers
        cli-history-output:
          list-mode: lax
          files: ["**/cmd/internal/history/*.go", "**/cmd/internal/output/*.go", "!$test"]
          allow:
            - github.com/lockctl/lockctl/cmd/internal/backend
            - github.com/lockctl/lockctl/cmd/internal/cmdutil
            - github.com/lockctl/lockctl/cmd/internal/contexts
            - github.com/lockctl/lockctl/cmd/internal/interrupt
          deny: *cli-layers
        cli-backend:
          list-mode: lax
          files: ["**/cmd/internal/backend/*.go", "!$test"]
          allow:
            - github.com/lockctl/lockctl/cmd/internal/cmdutil
            - github.com/lockctl/lockctl/cmd/internal/contexts
            - github.com/lockctl/lockctl/cmd/internal/interrupt
          deny: *cli-layers
        cli-contexts:
          list-mode: lax
          files: ["**/cmd/internal/contexts/*.go", "!$test"]
          allow:
            - github.com/lockctl/lockctl/cmd/internal/cmdutil
          deny: *cli-layers
        cli-base:
          list-mode: lax
          files: ["**/cmd/internal/cmdutil/*.go", "**/cmd/internal/help/*.go", "**/cmd/internal/interrupt/*.go", "!$test"]
          allow:
            - github.com/lockctl/lockctl/cmd/internal/interrupt
          deny: *cli-layers
        cli-flags:
          list-mode: lax
          files: ["**/cmd/internal/cli/*/**.go", "!**/cmd/internal/help/*.go", "!$test"]
          deny:
            - pkg: github.com/spf13
              desc: commands and flags belong in package cli
        cli-drivers:
          list-mode: lax
          files: ["**/cmd/internal/cli/**.go", "!**/cmd/internal/backend/*.go", "!$test"]
          deny:
            - {pkg: github.com/lockctl/lockctl/dynamodb, desc: use package backend}
            - {pkg: github.com/lockctl/lockctl/etcd, desc: use package backend}
            - {pkg: github.com/lockctl/lockctl/k8s, desc: use package backend}
            - {pkg: github.com/lockctl/lockctl/redis, desc: use package backend}
            - {pkg: github.com/lockctl/lockctl/sqldb, desc: use package backend}
            - {pkg: github.com/lockctl/lockctl/zk, desc: use package backend}
        examples:
          list-mode: strict
          files: ["**/examples/**/*.go", "!$test", "!**/pausetest/*.go"]
          allow:
            - $gostd
            - github.com/lockctl/lockctl/election$
            - github.com/lockctl/lockctl/etcd$
            - github.com/lockctl/lockctl/examples
            - github.com/lockctl/lockctl/ratelimit/httplimit$
            - github.com/lockctl/lockctl/job$
            - github.com/lockctl/lockctl/ratelimit$
            - github.com/lockctl/lockctl/recipes$
            - github.com/lockctl/lockctl/redis$
            - github.com/lockctl/lockctl/sqldb/mysql$
            - github.com/lockctl/lockctl/sqldb/postgres$
            - github.com/lockctl/lockctl/sqldb/sqlite$
            - github.com/lockctl/lockctl/zk$
            - github.com/go-zookeeper/zk
            - github.com/jackc/pgx/v5
            - go.etcd.io/etcd/api/v3
            - go.etcd.io/etcd/client/v3
            - go.uber.org/zap
            - golang.org/x/sync/errgroup
            - modernc.org/sqlite
        servers-apart: # lockctl must start quickly, so it must not link a server
          list-mode: lax
          files: ["**/cmd/internal/cli/**.go", "**/cmd/lockctl/*.go", "!$test"]
          deny:
            - pkg: go.etcd.io/etcd/server
              desc: only lockctl-dev may link the etcd server
            - pkg: github.com/lockctl/lockctl/internal/server/etcdserver
              desc: only lockctl-dev may link the etcd server
        telemetry-apart: # programs that don't use telemetry must not compile its dependencies
          list-mode: lax
          files:
            - $all
            - "!$test"
            - "!**/telemetry/**/*.go"
            - "!**/console/console.go"
            - "!**/console/internal/metrics/*.go"
            - "!**/cmd/internal/serve/webhook_metrics.go"
          deny:
            - pkg: github.com/lockctl/lockctl/telemetry
              desc: telemetry is opt-in, so only applications may import it
            - pkg: github.com/prometheus
              desc: Prometheus metrics belong in telemetry/promtrace
            - pkg: go.opentelemetry.io
              desc: OpenTelemetry spans and metrics belong in telemetry/oteltrace
        examples-only:
          list-mode: lax
          files: ["$all", "!**/examples/**/*.go"]
          deny:
            - pkg: github.com/lockctl/lockctl/examples
              desc: examples are meant to be copied, not imported
        tests-only:
          list-mode: lax
          files: ["$all", "!$test", "!**/*test/*.go", "!**/internal/testing/**.go"]
          deny:
            - pkg: github.com/stretchr/testify
              desc: only tests may import testify
        test-support:
          list-mode: lax
          files: ["$all", "!$test", "!**/*test/*.go", "!**/internal/testing/**.go", "!**/bench/**.go", "!**/chaos/**.go"]
          deny:
            - pkg: github.com/lockctl/lockctl/internal/testing
              desc: the product must not link test support
  exclusions:
    generated: strict
    warn-unused: true
    rules:
      - path: _test\.go
        linters: [funlen]
      - path: example_test\.go # examples show typical usage
        linters: [errcheck]
formatters:
  enable: [gofmt, goimports]
  settings:
    goimports:
      local-prefixes: [github.com/lockctl/lockctl]
