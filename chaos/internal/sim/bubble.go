package sim

import (
	"context"
	"fmt"
	"regexp"
	"runtime"
	"runtime/debug"
	"runtime/pprof"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
)

// bubbleLabel matches the part of a stack trace's header that identifies a bubble.
var bubbleLabel = regexp.MustCompile(`synctest bubble \d+\D`)

// hangTimeout is the real time after which a simulated second is considered to hang.
const hangTimeout = time.Minute

// inBubble runs f in simulated time, and returns the stacks of some of the goroutines that it leaves behind. Package synctest
// would panic instead, and so lose the history and the other seeds. The goroutines are labeled with the seed, so that the stack trace
// of a panic shows it; see TestMain.
func inBubble(t *testing.T, seed uint64, f func()) (leaked string) {
	var b bubble
	var watchdog sync.WaitGroup
	defer watchdog.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	watchdog.Go(func() { b.panicIfHung(ctx, seed) })
	defer func() {
		if problem := recover(); problem != nil {
			leaked = fmt.Sprintf("%v\n%s", problem, b.stacks(true))
		}
	}()
	synctest.Test(t, func(t *testing.T) {
		pprof.SetGoroutineLabels(pprof.WithLabels(t.Context(), pprof.Labels("seed", fmt.Sprint(seed))))
		b.label.Store(new(string(bubbleLabel.Find(debug.Stack()))))
		go func() { // exits when f has returned
			for retry.Sleep(t.Context(), time.Second) == nil {
				b.advanced.Store(true)
			}
		}()
		f()
	})
	return ""
}

// A bubble is what the goroutines outside a synctest bubble know about it.
type bubble struct {
	label    atomic.Pointer[string]
	advanced atomic.Bool
}

// panicIfHung watches the bubble's clock until ctx is done. Nothing but a panic can end a bubble whose clock has stopped.
func (b *bubble) panicIfHung(ctx context.Context, seed uint64) {
	for stopped := time.Duration(0); retry.Sleep(ctx, time.Second) == nil; stopped += time.Second {
		if b.advanced.Swap(false) {
			stopped = 0
		} else if stopped >= hangTimeout {
			panic(fmt.Sprintf("seed %d: simulated time has stopped, because these goroutines spin or wait for a mutex:\n%s", seed, b.stacks(false)))
		}
	}
}

// stacks returns the stacks of a few goroutines that are durably blocked, or else of a few that are not.
func (b *bubble) stacks(durable bool) string {
	all := make([]byte, 16<<20)
	stacks := slices.DeleteFunc(strings.Split(string(all[:runtime.Stack(all, true)]), "\n\n"), func(stack string) bool {
		return !strings.Contains(stack, *b.label.Load()) || strings.Contains(stack, "(durable)") != durable
	})
	return strings.Join(stacks[:min(len(stacks), 5)], "\n\n")
}
