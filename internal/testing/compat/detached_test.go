package compat_test

import (
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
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

// TestVersionsShareDetachedHolds checks that each version recognizes the other's IDs and build numbers, and enforces the
// expiry of its holds.
func TestVersionsShareDetachedHolds(t *testing.T) {
	p := programs{buildCLI(t, fourthRelease), buildCLI(t, workingTree)}
	t.Parallel()
	forEachFullStore(t, func(t *testing.T, backend backendFactory) {
		p.eachOrder(t, func(t *testing.T, first, second string) {
			url := strings.TrimPrefix(backend(t), recipesPrefix)
			lockctl := func(program, args string) string {
				return command(t, ".", program, append([]string{"--backend", url}, strings.Fields(args)...)...)
			}
			key := lockctl(first, "acquire deploy --for 1h --id 7 --build 7")
			require.Equal(t, key, lockctl(second, "acquire deploy --for 1h --id 7 --build 7 --try"), "a retry gets the same hold")
			requireExitCode(t, 75, second, "--backend", url, "acquire", "deploy", "--for", "1h", "--id", "8", "--try")
			lockctl(second, "renew --for 2h "+key)
			lockctl(second, "hold deploy --id 7 -- true")
			lockctl(first, "hold --key "+key+" -- true")
			require.Contains(t, lockctl(second, "release deploy --id 7 -o json"), `"released":true`)
			require.Contains(t, lockctl(first, "release -o json "+key), `"released":false`)
			requireExitCode(t, 79, second, "--backend", url, "acquire", "deploy", "--for", "1h", "--build", "6")

			expiring := lockctl(first, "acquire deploy --for 1s")
			next := lockctl(second, "acquire deploy --for 1h --timeout 2m")
			require.Greater(t, tokenOfKey(t, next), tokenOfKey(t, expiring))
			require.Contains(t, lockctl(first, "release -o json "+expiring), `"released":false`)
			require.Contains(t, lockctl(first, "release -o json "+next), `"released":true`)
		})
	})
}

// TestReleaseStopsTheCommandOfAnotherVersion also passes a hold that was created without a wait between the versions.
func TestReleaseStopsTheCommandOfAnotherVersion(t *testing.T) {
	p := programs{buildCLI(t, fourthRelease), buildCLI(t, workingTree)}
	t.Parallel()
	forEachFullStore(t, func(t *testing.T, backend backendFactory) {
		p.eachOrder(t, func(t *testing.T, first, second string) {
			url := strings.TrimPrefix(backend(t), recipesPrefix)
			command(t, ".", first, "--backend", url, "acquire", "deploy", "--for", "1h", "--id", "7")
			step := holder{second, "hold NAME --id 7"}.start(t, url, "deploy")
			step.waitForLine(t, "holding")
			require.Contains(t, command(t, ".", first, "--backend", url, "release", "deploy", "--id", "7", "-o", "json"), `"released":true`)
			testwait.Await(t, step.exited, "the step to exit")
			require.Contains(t, step.output(), "released while work was running")
			command(t, ".", second, "--backend", url, "hold", "deploy", "--try", "--", "true")
		})
	})
}

func tokenOfKey(t *testing.T, key string) uint64 {
	t.Helper()
	digits, _, _ := strings.Cut(key, ".")
	token, err := strconv.ParseUint(digits, 10, 64)
	require.NoError(t, err)
	return token
}

func TestDetachedHoldOnZooKeeperExcludesOldVersion(t *testing.T) {
	old, current := holder{buildCLI(t, thirdRelease), "hold NAME"}, buildCLI(t, workingTree)
	t.Parallel()
	url := stores()["ZooKeeper"](t)(t)
	key := command(t, ".", current, "acquire", "deploy", "--for", "1h", "--backend", url)
	waiter := old.start(t, url, "deploy")
	command(t, ".", current, "renew", key, "--for", "2h", "--backend", url)
	requireExcluded(t, holder{old.program, "hold NAME --shared"}, url, "deploy")
	require.NotContains(t, waiter.output(), "\nholding\n")
	command(t, ".", old.program, "break", "deploy", "--reason", "stuck", "--yes", "--backend", url)
	waiter.waitForLine(t, "holding")
	waiter.terminate(t)
}
