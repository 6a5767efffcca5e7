package compat_test

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

// TestOldVersionFindsJournaledResults has v0.0.2 repeat a key just after the current version has recorded it, while the
// result is only in the journal. Neither version may run an operation that the other has recorded.
func TestOldVersionFindsJournaledResults(t *testing.T) {
	old := buildPeer(t, secondRelease)
	t.Parallel()
	for _, name := range []string{"etcd", "ZooKeeper", "etcd by age"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			name, byAge := strings.CutSuffix(name, " by age")
			ctx, url := t.Context(), stores()[name](t)(t)
			c := dial(t, url)
			once, err := recipes.NewOnce[string](c, "payments", &recipes.OnceOptions{Keep: 1000}) //nolint:staticcheck // older versions have only Keep
			require.NoError(t, err)
			announced, err := recipes.NewRegister[int](c, "announced")
			require.NoError(t, err)
			do := func(key string, size int) string {
				result, err := once.Do(ctx, key, func(context.Context, *recipes.Hold) (string, error) {
					return "test" + strings.Repeat(".", size), nil
				})
				require.NoError(t, err)
				return result
			}
			do("large enough for the journal", 10<<10)
			if byAge {
				once, err = recipes.NewOnce[string](c, "payments", &recipes.OnceOptions{Retention: time.Hour})
				require.NoError(t, err)
			}

			peer := run(t, old, "once", url)
			peer.waitForLine(t, "ready")
			for key := 1; key <= 10; key++ {
				do(fmt.Sprint(key), 0)
				if key%5 != 0 {
					continue
				}
				_, err := announced.Update(ctx, func(int) (int, error) { return key, nil })
				require.NoError(t, err)
				peer.waitForLine(t, fmt.Sprint("finished ", key))
				require.Contains(t, peer.output(), fmt.Sprintf("result %d test\n", key))
				require.Equal(t, "peer", do(fmt.Sprint("peer-", key), 0))
			}
			peer.stop(t)
		})
	}
}

// TestVersionsShareOnceRecords has one version record results by age. Both versions then repeat those keys, and race for
// new ones.
func TestVersionsShareOnceRecords(t *testing.T) {
	p := programs{buildPeer(t, fourthRelease), buildPeer(t, workingTree)}
	t.Parallel()
	const recorded, total = 100, 200
	results := func(t *testing.T, peer *process) []string {
		peer.waitForLine(t, "done")
		return regexp.MustCompile(`(?m)^result .*`).FindAllString(peer.output(), -1)
	}
	forEachFullStore(t, func(t *testing.T, backend backendFactory) {
		p.eachOrder(t, func(t *testing.T, first, second string) {
			url := backend(t)
			original := results(t, run(t, first, "records", url, "creator", fmt.Sprint(recorded)))
			require.Len(t, original, recorded)

			a, b := run(t, second, "records", url, "a", fmt.Sprint(total)), run(t, first, "records", url, "b", fmt.Sprint(total))
			require.Equal(t, results(t, a), results(t, b))
			require.Equal(t, original, results(t, a)[:recorded])
			require.Equal(t, total-recorded, strings.Count(a.output()+b.output(), "\nran "), "each new key runs once")
		})
	})
}
