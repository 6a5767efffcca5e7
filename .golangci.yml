version: "2"
run:
  timeout: 20m
  tests: true
linters:
  default: none
  enable:
    - bodyclose
    - copyloopvar
    - errcheck
    - errorlint
    - forbidigo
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
    forbidigo:
      forbid:
        - pattern: ^(os\.ReadFile|tls\.LoadX509KeyPair)$
          msg: use limitfile.Read, because a mistaken path can name a huge file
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
  exclusions:
    generated: strict
    warn-unused: true
    rules:
      - path: _test\.go
        linters: [forbidigo, funlen]
      - path: ^(bench|chaos|tools|internal/testing|recipes/leasetest|sqldb/sqldbtest)/|/proctable_linux\.go$ # no paths from users
        linters: [forbidigo]
      - path: example_test\.go # examples show typical usage
        linters: [errcheck]
formatters:
  enable: [gofmt, goimports]
  settings:
    goimports:
      local-prefixes: [github.com/lockctl/lockctl]
