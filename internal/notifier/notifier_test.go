package notifier

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes/driver"
)

var errBroken = errors.New("broken")

// A fixture is a Notifier with a fake server, which records requests and confirms nothing by itself.
type fixture struct {
	Notifier
	t       *testing.T
	pings   bool                        // connections implement Pinger
	dial    func(context.Context) error // may be nil
	failing string                      // the request that fails
	breaks  chan error                  // ends Receive

	recordMu sync.Mutex
	requests []string
	sink     Sink // of the latest connection
}

func run(t *testing.T, test func(t *testing.T, f *fixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{t: t, breaks: make(chan error)}
		f.Connect = f.connect
		defer f.Close()
		test(t, f)
	})
}

func (f *fixture) connect(ctx context.Context, sink Sink) (Conn, error) {
	f.sink = sink
	_ = f.record("connect")
	if f.dial != nil {
		if err := f.dial(ctx); err != nil {
			return nil, err
		}
	}
	if f.pings {
		return pingingConn{fakeConn{f}}, nil
	}
	return fakeConn{f}, nil
}

func (f *fixture) record(request string, topics ...string) error {
	f.recordMu.Lock()
	defer f.recordMu.Unlock()
	f.requests = append(f.requests, strings.Join(append([]string{request}, slices.Sorted(slices.Values(topics))...), " "))
	if request == f.failing {
		return errBroken
	}
	return nil
}

// expect checks the requests since its last call.
func (f *fixture) expect(requests ...string) {
	f.t.Helper()
	synctest.Wait()
	f.recordMu.Lock()
	defer f.recordMu.Unlock()
	require.Equal(f.t, requests, f.requests)
	f.requests = nil
}

func (f *fixture) confirm(topic string) {
	f.sink.Confirm(topic)
	synctest.Wait()
}

func (f *fixture) topicCount() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.current.topics) + len(f.current.outdated)
}

type fakeConn struct{ f *fixture }

func (c fakeConn) Subscribe(_ context.Context, topics []string) error {
	return c.f.record("subscribe", topics...)
}

func (c fakeConn) Unsubscribe(_ context.Context, topics []string) error {
	return c.f.record("unsubscribe", topics...)
}

func (c fakeConn) Receive(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case err := <-c.f.breaks:
		return err
	}
}

func (c fakeConn) Close() { _ = c.f.record("close") }

type pingingConn struct{ fakeConn }

func (c pingingConn) Ping(context.Context) error { return c.f.record("ping") }

// A listener records one call of Listen.
type listener struct {
	leave    func()
	ready    bool
	messages []string
	err      error
}

func (f *fixture) listen(topic string) *listener {
	ctx, cancel := context.WithCancel(f.t.Context())
	l := &listener{leave: func() {
		cancel()
		synctest.Wait()
	}}
	go func() {
		l.err = f.Listen(ctx, topic, func() { l.ready = true }, func(message string) { l.messages = append(l.messages, message) })
	}()
	synctest.Wait()
	return l
}

func (f *fixture) listenConfirmed(topic string) *listener {
	l := f.listen(topic)
	f.confirm(topic)
	require.True(f.t, l.ready)
	return l
}

func TestSubscribersShareAConnectionAndTopics(t *testing.T) {
	t.Parallel()
	run(t, func(t *testing.T, f *fixture) {
		first, second, other := f.listen("a"), f.listen("a"), f.listen("b")
		f.expect("connect", "subscribe a", "subscribe b")
		require.False(t, first.ready)
		f.confirm("a")
		require.True(t, first.ready && second.ready)
		require.False(t, other.ready)

		f.sink.Deliver("a", "1")
		first.leave()
		f.sink.Deliver("a", "2")
		f.sink.Deliver("unknown", "3")
		require.ErrorIs(t, first.err, context.Canceled)
		require.Equal(t, []string{"1"}, first.messages)
		require.Equal(t, []string{"1", "2"}, second.messages)
		require.Empty(t, other.messages)

		second.leave()
		require.True(t, f.listen("a").ready, "the topic is still subscribed")
		f.expect()
	})
}

func TestSignalsCoalesceAndClose(t *testing.T) {
	t.Parallel()
	run(t, func(t *testing.T, f *fixture) {
		f.listenConfirmed("a")
		ctx, cancel := context.WithCancel(t.Context())
		signals, err := f.Signals(ctx, "a")
		require.NoError(t, err)
		require.Empty(t, signals)
		f.sink.Deliver("a", "")
		f.sink.Deliver("a", "")
		cancel()
		wakeups := 0
		for range signals {
			wakeups++
		}
		require.Equal(t, 1, wakeups)
	})
}

func TestOnlyTheLastConfirmationCounts(t *testing.T) {
	t.Parallel()
	run(t, func(t *testing.T, f *fixture) {
		f.listen("a").leave()
		for range maxUnusedMessages - 1 {
			f.sink.Deliver("a", "")
		}
		f.expect("connect", "subscribe a")
		f.sink.Deliver("a", "")
		f.expect("unsubscribe a")
		l := f.listen("a")
		f.expect("subscribe a")
		for range 3 {
			require.False(t, l.ready)
			f.confirm("a")
		}
		require.True(t, l.ready)
	})
}

func TestCheckDropsUnusedTopics(t *testing.T) {
	t.Parallel()
	run(t, func(t *testing.T, f *fixture) {
		f.pings = true
		f.listenConfirmed("used")
		f.listenConfirmed("a").leave()
		f.listenConfirmed("b").leave()
		f.expect("connect", "subscribe used", "subscribe a", "subscribe b")
		time.Sleep(checkInterval)
		f.expect("ping", "unsubscribe a b")
		f.confirm("a")
		f.confirm("b")
		require.Equal(t, 1, f.topicCount())
		time.Sleep(checkInterval)
		f.expect("ping")
	})
}

func TestIdleConnectionCloses(t *testing.T) {
	t.Parallel()
	run(t, func(t *testing.T, f *fixture) {
		f.listenConfirmed("a").leave()
		time.Sleep(idleTimeout - 1)
		l := f.listen("a")
		time.Sleep(time.Minute)
		f.expect("connect", "subscribe a")
		l.leave()
		time.Sleep(idleTimeout - 1)
		f.expect("unsubscribe a")
		time.Sleep(time.Nanosecond)
		f.expect("close")
		f.listenConfirmed("a")
		f.expect("connect", "subscribe a")
	})
}

func TestIdleConnectionIsNotPinged(t *testing.T) {
	t.Parallel()
	run(t, func(_ *testing.T, f *fixture) {
		f.pings = true
		l := f.listenConfirmed("a")
		time.Sleep(checkInterval - 1)
		l.leave()
		time.Sleep(time.Nanosecond)
		f.expect("connect", "subscribe a", "close")
	})
}

func TestHangingConnectIsAbandoned(t *testing.T) {
	t.Parallel()
	run(t, func(t *testing.T, f *fixture) {
		f.dial = func(ctx context.Context) error {
			<-ctx.Done()
			_ = f.record("abandon")
			return ctx.Err()
		}
		f.listen("a").leave()
		require.Zero(t, f.topicCount())
		time.Sleep(idleTimeout)
		f.expect("connect", "abandon")
	})
}

func TestFailureEndsAllSubscriptions(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		failing string
		fail    func(f *fixture)
		cause   error
	}{
		"receive":     {"", func(f *fixture) { f.breaks <- errBroken }, errBroken},
		"ping":        {"ping", func(*fixture) { time.Sleep(checkInterval) }, errBroken},
		"unsubscribe": {"unsubscribe", func(*fixture) { time.Sleep(checkInterval) }, errBroken},
		"reconnect":   {"", func(f *fixture) { f.confirm("confirmed") }, ErrInterrupted},
		"reset":       {"", func(f *fixture) { f.Reset() }, ErrInterrupted},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t, func(t *testing.T, f *fixture) {
				f.pings, f.failing = true, tc.failing
				confirmed, pending := f.listenConfirmed("confirmed"), f.listen("pending")
				f.listenConfirmed("unused").leave()
				signals, err := f.Signals(t.Context(), "confirmed")
				require.NoError(t, err)
				old := f.sink
				tc.fail(f)
				_, open := <-signals
				require.False(t, open)
				synctest.Wait()
				require.ErrorIs(t, confirmed.err, ErrInterrupted)
				require.ErrorIs(t, pending.err, tc.cause)
				require.Equal(t, "close", f.requests[len(f.requests)-1])

				f.requests = nil
				next := f.listen("pending")
				old.Confirm("pending")
				old.Deliver("pending", "late")
				f.expect("connect", "subscribe pending")
				require.False(t, next.ready)
				require.Empty(t, next.messages)
			})
		})
	}
}

func TestFailureToSubscribeIsReturned(t *testing.T) {
	t.Parallel()
	run(t, func(t *testing.T, f *fixture) {
		f.dial = func(context.Context) error { return driver.ErrDenied }
		require.ErrorIs(t, f.listen("a").err, driver.ErrDenied)
		f.expect("connect")
		f.dial, f.failing = nil, "subscribe"
		require.ErrorIs(t, f.listen("a").err, errBroken)
		f.expect("connect", "subscribe a", "close")
	})
}

func TestAwaitFirstMessage(t *testing.T) {
	t.Parallel()
	run(t, func(t *testing.T, f *fixture) {
		f.AwaitFirstMessage = true
		for range 2 { // each connection must deliver a message
			l := f.listen("a")
			f.confirm("a")
			_, err := f.Signals(t.Context(), "a")
			require.NoError(t, err)
			require.False(t, l.ready)
			f.sink.Deliver("other", "")
			synctest.Wait()
			require.True(t, l.ready)
			f.Reset()
			synctest.Wait()
		}
	})
}

func TestCloseWaitsForTheConnection(t *testing.T) {
	t.Parallel()
	run(t, func(t *testing.T, f *fixture) {
		l := f.listenConfirmed("a")
		f.Close()
		require.Contains(t, f.requests, "close")
		_, err := f.Signals(t.Context(), "a")
		require.ErrorIs(t, err, driver.ErrClosed)
		f.expect("connect", "subscribe a", "close")
		require.ErrorIs(t, l.err, ErrInterrupted)
	})
}
