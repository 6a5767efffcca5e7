//go:build linux

package history_test

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/lockctl/lockctl/chaos/internal/history"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestReadIgnoresTruncatedLastLine(t *testing.T) {
	t.Parallel()
	var file bytes.Buffer
	log := history.NewLog(&file, "w1.1")
	before := history.Now()
	log.Add(history.Event{Type: history.Granted, Token: 1<<63 - 1})
	log.Add(history.Event{T: 5, Proc: "other", Type: history.Note})
	require.NoError(t, log.Err())
	file.WriteString(`{"t":1,"what":"no`) // as if the process was killed while writing

	var events []history.Event
	require.NoError(t, history.Read(&file, func(e history.Event) { events = append(events, e) }))
	require.Len(t, events, 2)
	require.Equal(t, uint64(1<<63-1), events[0].Token)
	require.Equal(t, "w1.1", events[0].Proc)
	require.GreaterOrEqual(t, events[0].T, before)
	require.Equal(t, history.Event{T: 5, Proc: "other", Type: history.Note}, events[1])
}

func TestReadAndWriteErrorsAreReported(t *testing.T) {
	t.Parallel()
	require.Error(t, history.Read(strings.NewReader("{}\nno\n"), func(history.Event) {}))
	log := history.NewLog(failingWriter{}, "w1.1")
	log.Add(history.Event{})
	require.ErrorIs(t, log.Err(), errWrite)
}

var errWrite = errors.New("broken")

type failingWriter struct{}

func (failingWriter) Write([]byte) (int, error) { return 0, errWrite }
