package txstore

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/recipes/driver"
)

// An echoOps answers a Get with the register's name after a second, and records the size of each request.
type echoOps struct {
	Ops
	err error // of Combine

	mu    sync.Mutex
	sizes []int
}

func (o *echoOps) request(size int) {
	o.mu.Lock()
	o.sizes = append(o.sizes, size)
	o.mu.Unlock()
	time.Sleep(time.Second)
}

func (o *echoOps) Get(_ context.Context, q driver.Queue) (Row, error) {
	o.request(1)
	return Row{Key: Key{Queue: q}}, nil
}

func (*echoOps) Combines(Call) bool { return true }

func (o *echoOps) Combine(ctx context.Context, calls []Call) ([]Result, error) {
	o.request(len(calls))
	results := make([]Result, len(calls))
	for i, c := range calls {
		results[i].Own.Key = c.Key
		if c.Key.Queue.Name == "D" {
			results[i] = Result{Err: ErrDeclined}
		}
	}
	return results, errors.Join(o.err, ctx.Err())
}

func TestCombine(t *testing.T) {
	// Each letter is a concurrent call. D is declined, Q times out in the queue, and F times out in flight. A space waits for
	// the earlier calls.
	timeouts := map[rune]time.Duration{'Q': batch.MaxDelay / 2, 'F': time.Second / 2}
	for name, tc := range map[string]struct {
		calls string
		err   error
		sizes []int
		took  time.Duration
	}{
		"two callers never wait":      {"ab", nil, []int{1, 1}, time.Second},
		"many callers share requests": {"abcdefghijklmnopqrst", nil, []int{1, 1, 4, 6, 8}, time.Second},
		"the delay is limited":        {"abcd", nil, []int{1, 1, 2}, time.Second + batch.MaxDelay},
		"an abandoned call is unsent": {"abQcd", nil, []int{1, 1, 2}, time.Second + batch.MaxDelay},
		"a timeout affects one call":  {"abFcde", nil, []int{1, 1, 4}, time.Second},
		"a declined call is resent":   {"abDcde", nil, []int{1, 1, 4, 1}, 2 * time.Second},
		"a declined request pauses":   {"abcd efgh", ErrDeclined, []int{1, 1, 2, 1, 1, 1, 1, 1, 1}, 3*time.Second + batch.MaxDelay},
		"a lost reply is not resent":  {"abLLLL", errNoReply, []int{1, 1, 4}, time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ops, start := &echoOps{err: tc.err}, time.Now()
				s := &Store{ops: ops, timeout: time.Minute}
				s.combineCalls(ops)
				defer s.tasks.Stop()
				var wg sync.WaitGroup
				for _, letter := range tc.calls {
					if letter == ' ' {
						wg.Wait()
						continue
					}
					wg.Go(func() {
						ctx, cancel := context.WithTimeout(t.Context(), cmp.Or(timeouts[letter], time.Minute))
						defer cancel()
						key := Key{Queue: driver.Queue{Name: string(letter)}}
						switch p, err := s.call(ctx, Call{Op: OpGet, Key: key}); letter {
						case 'Q', 'F':
							assert.ErrorIs(t, err, context.DeadlineExceeded)
						case 'L':
							assert.ErrorIs(t, err, errNoReply)
						default:
							assert.NoError(t, err)
							assert.Equal(t, key, p.Own.Key)
						}
					})
					synctest.Wait()
				}
				wg.Wait()
				require.Equal(t, tc.sizes, ops.sizes)
				require.Equal(t, tc.took, time.Since(start))
			})
		})
	}
}
