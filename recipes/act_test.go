package recipes_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

func auditClient(t *testing.T, server *memory.Server) *recipes.Client {
	c, err := memory.Open(server, nil)
	require.NoError(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

// noteActs writes entries that are named by the numbers from first to last.
func noteActs(t *testing.T, c *recipes.Client, first, last int, template recipes.Act) {
	for i := first; i <= last; i++ {
		template.Do, template.Name = recipes.ActSet, strconv.Itoa(i)
		assert.NoError(t, c.NoteAct(t.Context(), template))
	}
}

// describeActs abbreviates entries, which are ordered oldest first, as in "gap:50 51-120".
func describeActs(acts []recipes.Act) string {
	var runs []string
	for i := 0; i < len(acts); i++ {
		if acts[i].Do == recipes.ActGap {
			runs = append(runs, "gap:"+acts[i].After)
			continue
		}
		first, _ := strconv.Atoi(acts[i].Name)
		last := first
		for ; i+1 < len(acts) && acts[i+1].Name == strconv.Itoa(last+1); i++ {
			last++
		}
		runs = append(runs, fmt.Sprint(first, "-", last))
	}
	return strings.Join(runs, " ")
}

func readActs(t *testing.T, c *recipes.Client) []recipes.Act {
	acts, err := c.Acts(t.Context())
	require.NoError(t, err)
	slices.Reverse(acts)
	return acts
}

// followedActs returns the entries with which a stream starts.
func followedActs(t *testing.T, c *recipes.Client) (acts []recipes.Act) {
	for ev, err := range c.Follow(t.Context(), recipes.Position{}) {
		require.NoError(t, err)
		if ev.Type == recipes.EventSynced {
			break
		}
		if ev.Type == recipes.EventAct {
			acts = append(acts, ev.Act)
		}
	}
	return acts
}

// A storedLog is the format of the audit log's registers.
type storedLog struct {
	Total int           `json:"total"`
	Acts  []recipes.Act `json:"acts"`
}

func storeLog(t *testing.T, c *recipes.Client, name string, first, last int) {
	log := storedLog{Total: last}
	for i := first; i <= last; i++ {
		log.Acts = append(log.Acts, recipes.Act{Do: recipes.ActSet, Name: strconv.Itoa(i), At: time.Now()})
	}
	r, err := recipes.NewRegisterIn[storedLog](c, "act", name)
	require.NoError(t, err)
	_, err = r.Update(t.Context(), func(storedLog) (storedLog, error) { return log, nil })
	require.NoError(t, err)
}

func TestConcurrentAuditEntriesAreAllKept(t *testing.T) {
	t.Parallel()
	server := memory.NewServer()
	var writers sync.WaitGroup
	for w := range 4 {
		c := auditClient(t, server)
		writers.Go(func() { noteActs(t, c, w*60+1, w*60+60, recipes.Act{}) })
	}
	writers.Wait()
	acts := readActs(t, auditClient(t, server))
	slices.SortFunc(acts, func(a, b recipes.Act) int {
		return strings.Compare(fmt.Sprintf("%3s", a.Name), fmt.Sprintf("%3s", b.Name))
	})
	require.Equal(t, "1-240", describeActs(acts))
}

func TestAuditEntriesExpireByAge(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	c, now := auditClient(t, memory.NewServer()), time.Now()
	noteActs(t, c, 1, 50, recipes.Act{At: now.Add(-31 * day)})
	noteActs(t, c, 51, 100, recipes.Act{At: now.Add(-29 * day)})
	noteActs(t, c, 101, 101, recipes.Act{At: now.Add(1000 * day)}) // a wrong clock
	require.Equal(t, "1-101", describeActs(readActs(t, c)))
	noteActs(t, c, 102, 210, recipes.Act{At: now})
	require.Equal(t, "gap:50 51-210", describeActs(readActs(t, c)))

	require.Equal(t, "gap:50 51-210", describeActs(followedActs(t, c)))
}

func TestAuditLogIsBounded(t *testing.T) {
	t.Parallel()
	c := auditClient(t, memory.NewServer())
	filler, err := recipes.NewRegisterIn[string](c, "act", "page-000000000001")
	require.NoError(t, err)
	for i := range 17 { // each takes 250 KiB
		r, err := recipes.NewRegisterIn[storedLog](c, "act", fmt.Sprintf("page-%012d", i+1))
		require.NoError(t, err)
		_, err = r.CompareAndSwap(t.Context(), 0, storedLog{i + 1, []recipes.Act{{Name: strconv.Itoa(i + 1), Reason: strings.Repeat("x", 250<<10), At: time.Now()}}})
		require.NoError(t, err)
	}
	storeLog(t, c, "log", 18, 117)
	require.Equal(t, "1-117", describeActs(readActs(t, c)))
	noteActs(t, c, 118, 118, recipes.Act{})
	require.Equal(t, "gap:1 2-118", describeActs(readActs(t, c)))

	_, err = filler.CompareAndSwap(t.Context(), 0, "malformed")
	require.NoError(t, err)
	require.Equal(t, "gap:1 2-118", describeActs(readActs(t, c)))
}

func TestAuditLogAfterInterruptedAndEarlierWriters(t *testing.T) {
	t.Parallel()
	c := auditClient(t, memory.NewServer())
	storeLog(t, c, "log", 151, 250) // as v0.2.0 leaves it
	require.Equal(t, "gap:150 151-250", describeActs(readActs(t, c)))

	storeLog(t, c, "page-000000000200", 151, 200) // the writer died before it shortened the head
	require.Equal(t, "gap:150 151-250", describeActs(readActs(t, c)))
	noteActs(t, c, 251, 251, recipes.Act{})
	require.Equal(t, "gap:150 151-251", describeActs(readActs(t, c)))
	recent, err := c.RecentActs(t.Context())
	require.NoError(t, err)
	require.Len(t, recent, 51)

	storeLog(t, c, "log", 221, 320) // v0.2.0 has dropped entries without archiving them
	acts := readActs(t, c)
	require.Equal(t, "gap:150 151-200 gap:20 221-320", describeActs(acts))
	require.Equal(t, acts[50].At.Format(time.RFC3339), acts[51].Before)

	storeLog(t, c, "log", 2, 3) // the head was removed, so the page is not part of its past
	require.Equal(t, "gap:1 2-3", describeActs(readActs(t, c)))
}
