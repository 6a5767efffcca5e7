package lockctl_test

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/worktree"
)

// layers lists the folders from top to bottom. A package belongs to the closest folder that contains it. It may import
// from that folder and from lower rows, but not from the other folders in its row. Test files are exempt.
var layers = []string{
	// Programs that nothing imports.
	"bench chaos examples",
	// The CLI.
	"cmd",
	"cmd/internal/cli",
	"cmd/internal/cli/*",
	"cmd/internal/cmdline cmd/internal/cmdrun",
	"cmd/internal/explain cmd/internal/serve",
	"cmd/internal/history cmd/internal/runner",
	"cmd/internal/output",
	"cmd/internal/backend",
	"cmd/internal/contexts",
	"cmd/internal/cmdutil cmd/internal/help",
	"cmd/internal/interrupt",
	// The console.
	"console",
	"console/internal/stream",
	"console/internal/metrics console/internal/ui",
	"console/internal/itemsearch",
	"console/internal/action console/internal/history console/internal/lockapi",
	"console/internal/alerts",
	"console/internal/blockers",
	"console/internal/redact",
	"console/access console/internal/live",
	// Operations.
	"internal/format/statecsv internal/history",
	"internal/statejson operate problems telemetry",
	"internal/format job/gocronlock record",
	// Drivers, and beside them the recipes that have their own package. "lockctl" is the root package.
	"lockctl dynamodb etcd k8s recipes/memory redis sqldb/* zk election job ratelimit",
	"internal/database sqldb/internal",
	"sqldb",
	"internal/connect internal/checkup internal/coverage internal/notifier internal/txstore",
	// The core.
	"recipes",
	"recipes/internal",
	// Helpers.
	"internal/yamlfile",
	"internal/batch internal/detach internal/dispatch internal/input internal/permission internal/server internal/watchloop",
	"internal/concurrency internal/overlap internal/text recipes/driver",
}

const (
	module    = "github.com/lockctl/lockctl"
	drivers   = "dynamodb etcd k8s redis sqldb zk"
	programs  = "bench chaos cmd examples"
	testTools = "bench chaos"
	flagUsers = "cmd/internal/cli cmd/internal/cmdline cmd/internal/cmdrun cmd/internal/help cmd/internal/manual"
)

// confined maps dependencies to the only folders that may compile them, directly or indirectly. A user's program thus
// links only what it uses, and lockctl starts quickly.
var confined = map[string]string{
	drivers:                              programs + " internal/database/sqlitefile internal/history/recordurl " + drivers,
	"telemetry":                          "telemetry",
	"github.com/aws":                     programs + " dynamodb",
	"github.com/go-co-op":                "job/gocronlock",
	"github.com/go-sql-driver":           programs + " sqldb/mysql",
	"github.com/go-zookeeper":            programs + " zk",
	"github.com/jackc":                   programs + " sqldb/postgres internal/history/recordurl",
	"github.com/jcmturner":               programs + " zk/kerberos",
	"github.com/labstack github.com/a-h": programs + " console ratelimit/echolimit",
	"github.com/prometheus":              programs + " console telemetry/promtrace internal/server",
	"github.com/redis":                   programs + " redis",
	"github.com/stretchr":                testTools,
	"go.etcd.io google.golang.org/grpc":  programs + " etcd ratelimit/grpclimit internal/server",
	"go.etcd.io/etcd/server":             testTools + " cmd/lockctl-dev internal/server",
	"go.opentelemetry.io":                testTools + " cmd/lockctl-dev internal/server telemetry/oteltrace",
	"k8s.io":                             programs + " k8s internal/connect/kubeapi internal/server",
	"modernc.org":                        programs + " sqldb/sqlite internal/database/sqlitefile internal/history/recordurl",
}

func TestImportsFollowTheLayers(t *testing.T) {
	t.Parallel()
	worktree.Track(t)
	out := goOutput(t, "list", "-deps", "-f", `{{.Standard}}|{{.ImportPath}}|{{join .Imports " "}}|{{join .Deps " "}}`, "./...")
	standard, checked := map[string]bool{}, 0
	for line := range strings.Lines(out) { // a package comes after its dependencies
		fields := strings.Split(line, "|")
		standard[fields[1]] = fields[0] == "true"
		if !within(fields[1], module) {
			continue
		}
		for dep := range strings.FieldsSeq(fields[3]) {
			if !standard[dep] {
				assert.Empty(t, violation(shorten(fields[1]), shorten(dep), slices.Contains(strings.Fields(fields[2]), dep)))
				checked++
			}
		}
	}
	require.Greater(t, checked, 1000)
}

func TestLayersRejectWrongImports(t *testing.T) {
	t.Parallel()
	for _, wrong := range []string{
		"recipes job", "etcd zk", "sqldb/mysql sqldb/postgres", "console etcd", "recipes/internal/x recipes", "new recipes",
		"cmd/internal/cli/locks cmd/internal/cli/jobs", "cmd/internal/output redis", "cmd/internal/runner github.com/spf13/cobra",
		"cmd/lockctl go.etcd.io/etcd/server/v3", "recipes example.com/module", "job internal/testing/soak", "job github.com/redis/go-redis",
		"examples/service internal/text/oneline", "lockctl redis", "lockctl example.com/module", "zk github.com/jcmturner/gokrb5/v8",
	} {
		pkg, dep, _ := strings.Cut(wrong, " ")
		assert.NotEmpty(t, violation(pkg, dep, true), wrong)
	}
}

// shorten returns the name that the tables use for an import path.
func shorten(pkg string) string {
	if pkg == module {
		return "lockctl"
	}
	return strings.TrimPrefix(pkg, module+"/")
}

// violation returns why pkg must not depend on dep, or "" if it may.
func violation(pkg, dep string, direct bool) string {
	if isTestSupport(pkg) {
		return ""
	}
	for deps, users := range confined {
		if within(dep, deps) && !within(pkg, users) {
			return fmt.Sprintf("%s compiles %s, which is confined to: %s", pkg, dep, users)
		}
	}
	host, _, _ := strings.Cut(dep, "/")
	external := strings.Contains(host, ".")
	switch {
	case external && within(pkg, "lockctl recipes"):
		return fmt.Sprintf("%s compiles %s, but must need no third-party module", pkg, dep)
	case !direct:
		return ""
	case within(dep, "github.com/spf13") && !within(pkg, flagUsers):
		return pkg + " must leave commands and flags to: " + flagUsers
	case external, isTestSupport(dep) && within(pkg, testTools):
		return ""
	case isTestSupport(dep):
		return fmt.Sprintf("%s imports %s, which is only for tests", pkg, dep)
	case within(pkg, "cmd") && within(dep, drivers) && pkg != "cmd/internal/backend":
		return fmt.Sprintf("%s must use %s through cmd/internal/backend", pkg, dep)
	case within(pkg, "examples") && within(dep, "internal"):
		return fmt.Sprintf("%s imports %s, so users cannot copy it", pkg, dep)
	}
	from, fromRow := locate(pkg)
	to, toRow := locate(dep)
	switch {
	case from == "" || to == "":
		return fmt.Sprintf("%s or %s is missing from the layers", pkg, dep)
	case from != to && toRow <= fromRow:
		return fmt.Sprintf("%s imports %s, which is not in a lower layer", pkg, dep)
	}
	return ""
}

// locate returns the folder of a package and its row in layers, or "" if it has none.
func locate(pkg string) (folder string, row int) {
	for folder = pkg; folder != "."; folder = path.Dir(folder) {
		for _, name := range []string{folder, path.Dir(folder) + "/*"} {
			if row = slices.IndexFunc(layers, func(l string) bool { return slices.Contains(strings.Fields(l), name) }); row >= 0 {
				return folder, row
			}
		}
	}
	return "", 0
}

// within reports whether a package is in one of the space-separated folders.
func within(pkg, folders string) bool {
	return slices.ContainsFunc(strings.Fields(folders), func(folder string) bool { return strings.HasPrefix(pkg+"/", folder+"/") })
}

func isTestSupport(pkg string) bool {
	return within(pkg, "internal/testing") || strings.HasSuffix(pkg, "test")
}
