package lockapi

import (
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/internal/input/parse"
	"github.com/lockctl/lockctl/recipes"
)

// heldProblem explains why a lock was not acquired, after a wait of the given length.
func heldProblem(held *recipes.HeldError, waited time.Duration) *Problem {
	if waited >= 10*time.Second {
		waited = waited.Round(time.Second)
	} else if waited >= time.Second {
		waited = waited.Round(100 * time.Millisecond)
	}
	p := &Problem{Status: http.StatusConflict, Code: Held, Waited: seconds(waited)}
	elapsed, who := parse.FormatDuration(waited.Round(time.Millisecond)), "another owner" // another library's entry may hold private data
	if held.Holder != (recipes.Owner{}) {
		who = held.Holder.String()
	}
	switch f := held.Freeze; {
	case errors.Is(held.Err, detach.ErrWaiting):
		p.Code, p.Detail = Waiting, fmt.Sprintf("Lock %q has not been acquired after %s%s. Repeat the request now to keep waiting.", held.Name, elapsed, blocker(held))
	case f != nil:
		p.Status, p.Code, p.Until, p.Detail = http.StatusLocked, Frozen, f.Until, fmt.Sprintf("Lock %q is %s.", held.Name, f)
		if held.Err != nil {
			p.Detail = fmt.Sprintf("Lock %q was not acquired within %s%s.", held.Name, elapsed, blocker(held))
		}
	case held.Err != nil:
		p.Detail = fmt.Sprintf("Lock %q was not acquired within %s, because %s holds it or is ahead in the wait queue.", held.Name, elapsed, who)
	default:
		p.Detail, p.Until = fmt.Sprintf("Lock %q is held by %s.", held.Name, who), held.Expires
		if held.Holder != (recipes.Owner{}) {
			p.Holder = who
		}
	}
	return p
}

// blocker returns a clause that names what blocks a waiter, or "" if that is unknown.
func blocker(held *recipes.HeldError) string {
	switch {
	case held.Freeze != nil:
		return fmt.Sprintf(", because it is %s", held.Freeze)
	case held.Holder != recipes.Owner{}:
		return fmt.Sprintf(", because %s holds it", held.Holder)
	}
	return ""
}
