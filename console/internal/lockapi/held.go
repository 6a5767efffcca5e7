package lockapi

import (
	"fmt"
	"net/http"
	"time"

	"github.com/lockctl/lockctl/internal/input/parse"
	"github.com/lockctl/lockctl/recipes"
)

// heldProblem explains why a lock was not acquired, after a wait of the given length.
func heldProblem(held *recipes.HeldError, wait time.Duration) *Problem {
	if f := held.Freeze; f != nil {
		return &Problem{Status: http.StatusLocked, Code: Frozen, Until: f.Until, Detail: fmt.Sprintf("Lock %q is %s.", held.Name, f)}
	}
	p, who := &Problem{Status: http.StatusConflict, Code: Held}, "another owner" // another library's entry may hold private data
	if held.Holder != (recipes.Owner{}) {
		who = held.Holder.String()
	}
	if held.Err != nil {
		p.Detail = fmt.Sprintf("Lock %q was not acquired within %s, because %s holds it or is ahead in the wait queue.", held.Name, parse.FormatDuration(wait.Round(time.Millisecond)), who)
		return p
	}
	p.Detail, p.Until = fmt.Sprintf("Lock %q is held by %s.", held.Name, who), held.Expires
	if held.Holder != (recipes.Owner{}) {
		p.Holder = who
	}
	return p
}
