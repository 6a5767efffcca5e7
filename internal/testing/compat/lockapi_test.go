package compat_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/tier"
)

const clientTestsPackage = "cmd/internal/proxytest"

// alternating is a lockctl whose consoles in one directory run two programs in turn.
const alternating = `#!/bin/sh
if [ "$1" = console ] && ! rmdir turn 2>/dev/null; then
	mkdir turn
	exec %q "$@"
fi
exec %q "$@"
`

// TestHTTPClientsWorkWithTheOtherVersion runs the released tests of the lock API's clients, with other servers or clients.
func TestHTTPClientsWorkWithTheOtherVersion(t *testing.T) {
	tier.RealTime(t)
	for _, program := range []string{"python3", "node", "curl", "jq"} {
		testserver.Find(t, program)
	}
	testserver.Find(t, "nginx", "/usr/sbin/nginx")
	tree, tests := source(t, fourthRelease), buildClientTests(t)
	old, current, mixed := buildCLI(t, fourthRelease), buildCLI(t, workingTree), filepath.Join(t.TempDir(), "mixed")
	require.NoError(t, os.WriteFile(mixed, fmt.Appendf(nil, alternating, old, current), 0o700))

	contention := "TestClientsContendThroughFailingReplicas" + soak.Or("/etcd", "")
	all := []string{"TestHTTPGuideAsDocumented", "TestClientsRefuseMisuse", "TestClientsSignalALoss", contention}
	for _, test := range []struct {
		name, clients, server string
		tests                 []string
	}{
		{"old clients", tree, current, all},
		{"old server", checkout, old, all},
		{"mixed replicas", checkout, mixed, []string{contention}},
	} {
		t.Run(test.name, func(t *testing.T) {
			clients, err := filepath.Abs(filepath.Join(test.clients, "examples/http"))
			require.NoError(t, err)
			cmd := exec.Command(tests, "-test.v", "-test.timeout=10m", "-test.parallel=8", "-test.run="+strings.Join(test.tests, "|"))
			cmd.Dir, cmd.Env = filepath.Join(tree, clientTestsPackage), append(os.Environ(), "CLIENTS="+clients, "SERVER="+test.server)
			output, err := cmd.CombinedOutput()
			require.NoError(t, err, "%s", output)
			for _, name := range test.tests {
				require.Contains(t, string(output), "--- PASS: "+name)
			}
		})
	}
}

// buildClientTests compiles the released tests so that they take lockctl from $SERVER, and the clients from $CLIENTS.
func buildClientTests(t *testing.T) string {
	tree, replace := source(t, fourthRelease), map[string]string{}
	for name, edits := range map[string][]string{
		"deployment_test.go": {
			"must(os.Executable())", `os.Getenv("SERVER")`,
			`"127.0.0.1:4180", d.oauthAddr,`, "", // it would also replace the start of a replica's address
		},
		"lockapi_test.go": {
			`"../../../examples/http"`, `os.Getenv("CLIENTS")`,
			"lockctl history", "python3 example.py; lockctl history", // the earlier holds can precede the console's watch
		},
	} {
		file, edited := filepath.Join(tree, clientTestsPackage, name), filepath.Join(t.TempDir(), name)
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		for i := 0; i < len(edits); i += 2 {
			require.Contains(t, string(text), edits[i])
		}
		require.NoError(t, os.WriteFile(edited, []byte(strings.NewReplacer(edits...).Replace(string(text))), 0o600))
		replace[file] = edited
	}
	program := filepath.Join(t.TempDir(), "tests")
	command(t, tree, "go", "test", "-c", "-vet=off", "-overlay", overlay(t, replace), "-o", program, "./"+clientTestsPackage)
	return program
}
