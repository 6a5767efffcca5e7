package webhook

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/problems"
)

// due returns the notifications of the first topics that are due.
func due(q *queue, limit int) []*pending {
	topics, _ := q.peek(limit)
	return slices.Concat(topics...)
}

func lostInOutage(names ...string) []problems.Change {
	changes := started(names...)
	for i := range changes {
		changes[i].Problem.Cause = &problems.Cause{ID: "outage", Kind: problems.CauseOutage, Text: "the backend was unreachable"}
	}
	return changes
}

func TestChatGetsOneMessageForACause(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := newQueue(formatSlack)
		for i := range 3 * maxBatch {
			q.add(lostInOutage(fmt.Sprint("lock", i)))
			time.Sleep(100 * time.Millisecond)
			require.Empty(t, due(q, maxBatch))
		}
		q.add(started("unrelated"))
		batch := due(q, maxBatch)
		require.Len(t, batch, 1, "other problems do not wait")
		q.ack(batch)

		time.Sleep(settleDelay)
		m, n := newChatMessage(q.notices(due(q, maxBatch), "https://locks.example.com"))
		require.Equal(t, 3*maxBatch, n)
		require.Len(t, m.Blocks, 1)
		require.Contains(t, m.Text, "on `etcd`: `the backend was unreachable` <https://locks.example.com/|Open in the console>\n`lock0` `held by ‹!channel›")
		require.True(t, strings.HasSuffix(m.Text, "\nand 290 more"), m.Text)
	})
}

func TestFirstLossOfAHostWaitsForTheOthers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q, first := newQueue(formatSlack), started("first", "alone")
		first[0].CausePending, first[1].CausePending = true, true
		q.add(first)
		time.Sleep(settleDelay - time.Second)
		require.Empty(t, due(q, maxBatch))
		q.update([]problems.Problem{lostInOutage("first")[0].Problem})
		q.add(lostInOutage("second"))
		time.Sleep(time.Second)
		alone := due(q, maxBatch)
		require.Len(t, alone, 1)
		q.ack(alone)
		time.Sleep(settleDelay)
		require.Len(t, due(q, 1), 2)
	})
}

func TestCauseWaitsOnlyForAChatAndNotForever(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for format, want := range map[string]time.Duration{formatSlack: time.Minute, formatJSON: 0, formatAlertmanager: 0} {
			q, start := newQueue(format), time.Now()
			for q.add(lostInOutage("first")); len(due(q, 1)) == 0; time.Sleep(time.Second) {
				q.add(lostInOutage(time.Now().String()))
			}
			require.Equal(t, want, time.Since(start), format)
		}
	})
}

func TestSenderWakesWhenACauseHasSettled(t *testing.T) {
	t.Parallel()
	address, got := startReceiver(t, accept)
	s, err := New(Options{Webhooks: []problems.Webhook{{URL: address, Form: formatSlack}}})
	require.NoError(t, err)
	s.receivers[0].queue.settle, s.receivers[0].resendInterval = 50*time.Millisecond, time.Hour
	s.Tell(append(started("a"), lostInOutage("b")...))
	s.Update([]problems.Problem{lostInOutage("a")[0].Problem}) // its cause was found later
	done := make(chan struct{})
	go func() { s.Run(t.Context()); close(done) }()
	t.Cleanup(func() { <-done })
	require.Regexp(t, "unreachable`..`a`.*`b`", nextRequest(t, got).body)
}

func TestCauseIsOnlyAnAnnotation(t *testing.T) {
	t.Parallel()
	plain, caused := newAlert(newNotice(started("a")[0], ""), begun), newAlert(newNotice(lostInOutage("a")[0], ""), begun)
	require.Equal(t, plain.Labels, caused.Labels)
	require.Equal(t, map[string]string{"summary": plain.Annotations["summary"], "cause": "the backend was unreachable"}, caused.Annotations)
}
