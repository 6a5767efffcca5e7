package compat_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestKeysPassBetweenVersions runs the steps of a pipeline on old and new runners.
func TestKeysPassBetweenVersions(t *testing.T) {
	old, current := buildCLI(t, thirdRelease), buildCLI(t, workingTree)
	t.Parallel()
	for _, store := range []string{"etcd", "Redis"} {
		t.Run(store, func(t *testing.T) {
			url := stores()[store](t)(t)
			lockctl := func(program, args string) string {
				return command(t, ".", program, append([]string{"--backend", url}, strings.Fields(args)...)...)
			}
			for _, run := range []struct{ first, flags, other string }{{old, "", current}, {current, "", old}, {current, "--id 7 --build 7", old}} {
				key := lockctl(run.first, "acquire deploy --for 1h --try "+run.flags)
				lockctl(run.other, "renew --for 2h "+key)
				lockctl(current, "hold --key "+key+" -- true")
				require.Contains(t, lockctl(run.other, "release -o json "+key), `"released":true`)
				require.Contains(t, lockctl(current, "release -o json "+key), `"released":false`)
			}
		})
	}
}

func TestDetachedHoldOnZooKeeperExcludesOldVersion(t *testing.T) {
	old, current := holder{buildCLI(t, thirdRelease), "hold NAME"}, buildCLI(t, workingTree)
	t.Parallel()
	url := stores()["ZooKeeper"](t)(t)
	key := command(t, ".", current, "acquire", "deploy", "--for", "1h", "--backend", url)
	waiter := old.start(t, url, "deploy")
	command(t, ".", current, "renew", key, "--for", "2h", "--backend", url)
	requireExcluded(t.Context(), t, holder{old.program, "hold NAME --shared"}, url, "deploy")
	require.NotContains(t, waiter.output(), "\nholding\n")
	command(t, ".", old.program, "break", "deploy", "--reason", "stuck", "--yes", "--backend", url)
	waiter.waitForLine(t, "holding")
	waiter.terminate(t)
}
