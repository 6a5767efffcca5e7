package compat_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/history/recordurl"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// testHistory checks that both versions can share a history database of each kind, whichever of them created it.
func testHistory(t *testing.T, backend backendFactory, kinds map[string]backendFactory, commit string, p programs) {
	for name, database := range kinds {
		for order, peers := range map[string][2]string{"OldCreates": {p.old, p.current}, "NewCreates": {p.current, p.old}} {
			t.Run(name+"/"+order, func(t *testing.T) {
				t.Parallel()
				newHistory(backend(t), database(t), p).share(t, peers[0], peers[1])
			})
		}
		if commit != secondRelease { // later releases maintain the rollups themselves
			continue
		}
		t.Run(name+"/Rollups", func(t *testing.T) {
			soak.Only(t) // waits for a scheduled pass
			t.Parallel()
			newHistory(backend(t), database(t), p).endRolledUpHold(t)
		})
	}
}

// A history is a database that peers write to, together with the contents that the test expects.
type history struct {
	backend, database string
	programs          programs
	client            *recipes.Client
	reader            *recordurl.Record
	holds             map[holdKey]bool // whether each hold has ended
	acts              int
}

// A holdKey identifies a hold. On databases, different locks can have the same fencing token.
type holdKey struct {
	name  string
	token uint64
}

func newHistory(backend, database string, p programs) *history {
	return &history{backend: backend, database: database, programs: p, holds: map[holdKey]bool{}}
}

// share records with the creator alone, then with both programs, and then with the joiner alone.
func (h *history) share(t *testing.T, creator, joiner string) {
	var err error
	h.client = dial(t, h.backend)
	first := h.startRecorder(t, creator, "first")
	h.reader, err = recordurl.Open(t.Context(), h.database, &recordurl.Options{Options: record.Options{ReadOnly: true}})
	require.NoError(t, err)
	defer func() { require.NoError(t, h.reader.Close()) }()
	long := h.lock(t, "long")
	h.awaitHolds(t) // a new history starts at the present, so the traffic must wait for the recorder
	h.traffic(t)
	first.stop(t)
	h.compareReaders(t)

	second := h.startRecorder(t, joiner, "second")
	h.lock(t, "marker")
	h.awaitHolds(t) // on SQL databases and Redis, a recorder misses the holds that ended before it started
	third := h.startRecorder(t, creator, "third")
	h.traffic(t)
	third.stop(t)

	h.unlock(t, long) // updates a row that the creator inserted
	h.traffic(t)
	second.stop(t)
	h.compareReaders(t)
	for _, recorder := range []*process{first, second, third} {
		require.NotContains(t, recorder.output(), "trouble")
	}
}

func (h *history) startRecorder(t *testing.T, program, name string) *process {
	p := run(t, program, "record", h.backend, h.database, name)
	p.waitForLine(t, "recording")
	h.acts++
	return p
}

func (h *history) lock(t *testing.T, name string) *recipes.Hold {
	m, err := h.client.Mutex(name, &recipes.MutexOptions{Label: "grün"})
	require.NoError(t, err)
	hold, err := m.Lock(t.Context())
	require.NoError(t, err)
	h.holds[holdKey{hold.Name(), hold.Token()}] = false
	return hold
}

func (h *history) unlock(t *testing.T, hold *recipes.Hold) {
	require.NoError(t, hold.Unlock(t.Context()))
	h.holds[holdKey{hold.Name(), hold.Token()}] = true
}

// traffic adds an audit entry, released holds and an open hold, and waits until they are recorded.
func (h *history) traffic(t *testing.T) {
	act := recipes.Act{Do: recipes.ActLimit, Kind: recipes.KindSemaphore, Name: fmt.Sprint("pool", h.acts), Before: "5", After: "8", Reason: "more"}
	require.NoError(t, h.client.NoteAct(t.Context(), act))
	h.acts++
	for i := range 20 {
		h.unlock(t, h.lock(t, fmt.Sprint("short/", i%5)))
	}
	s, err := h.client.Semaphore(act.Name, 8, nil)
	require.NoError(t, err)
	hold, err := s.Acquire(t.Context(), 2)
	require.NoError(t, err)
	h.holds[holdKey{hold.Name(), hold.Token()}] = false
	h.awaitHolds(t)
	testwait.Eventually(t, "the audit entries to be recorded", func() bool {
		count := 0
		for _, err := range h.reader.Acts(t.Context(), record.Query{}) {
			require.NoError(t, err)
			count++
		}
		return count >= h.acts
	})
}

// awaitHolds waits until the database has each hold in its current state.
func (h *history) awaitHolds(t *testing.T) {
	testwait.Eventually(t, "the holds to be recorded", func() bool {
		found := 0
		for hold, err := range h.reader.Holds(t.Context(), record.Query{Backend: "prod"}) {
			require.NoError(t, err)
			if ended, ok := h.holds[holdKey{hold.Name, hold.Token}]; ok && ended == (hold.End == recipes.EndReleased) && ended != hold.Ended.IsZero() {
				found++
			}
		}
		return found >= len(h.holds)
	})
}

// compareReaders checks that both versions read the same history, with each hold and audit entry exactly once.
func (h *history) compareReaders(t *testing.T) {
	read := func(program string) string {
		p := run(t, program, "history", h.backend, h.database)
		p.waitForLine(t, "done")
		return p.output()
	}
	text := read(h.programs.old)
	require.Equal(t, text, read(h.programs.current))
	require.Equal(t, len(h.holds), strings.Count(text, "hold prod "), text)
	require.Equal(t, h.acts, strings.Count(text, "act prod "), text)
}
