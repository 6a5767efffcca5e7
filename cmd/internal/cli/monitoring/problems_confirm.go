package monitoring

import (
	"context"
	"slices"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
)

const (
	// confirmDelay is how long a new holder may need to record when it acquired its lock; see [recipes.Object.HeldSince].
	confirmDelay = time.Second
	// maxHandoffDelay limits how long a check follows a handoff. It outlasts a dead waiter with the default TTL.
	maxHandoffDelay = 30 * time.Second
)

// confirmationTime returns how long a problem must last before a listing can be trusted, or 0. Just after a handoff, a holder
// that waited for a long time looks as if it had held the lock, or had failed to start, all along. A listing is also not atomic.
func confirmationTime(rules []problems.Rule, p problems.Problem) time.Duration {
	r := rules[slices.IndexFunc(rules, func(r problems.Rule) bool { return r.ID == p.Rule })]
	switch r.When {
	case problems.Held, problems.Deadlock:
		return confirmDelay
	case problems.NotStarted:
		return min(r.LongerThan, maxHandoffDelay)
	default:
		return 0
	}
}

// evaluateConfirmed applies the rules to the objects that list returns. It repeats the listing until each problem has
// disappeared or lasted for its confirmationTime.
func evaluateConfirmed(ctx context.Context, rules []problems.Rule, source problems.Source, list func() ([]recipes.Object, error)) ([]problems.Problem, error) {
	objects, err := list()
	if err != nil {
		return nil, err
	}
	listed := time.Now()
	found := problems.Evaluate(rules, source, objects, listed)
	for waited := time.Duration(0); ; {
		needed, seen := time.Duration(0), map[string]bool{}
		for _, p := range found {
			needed, seen[p.ID] = max(needed, confirmationTime(rules, p)), true
		}
		if waited >= needed {
			return found, nil
		}
		delay := min(max(waited, confirmDelay), needed-waited)
		if err := retry.Sleep(ctx, delay); err != nil {
			return nil, err
		}
		waited += delay
		if objects, err = list(); err != nil {
			return nil, err
		}
		found = slices.DeleteFunc(problems.Evaluate(rules, source, objects, listed), func(p problems.Problem) bool {
			return confirmationTime(rules, p) > 0 && !seen[p.ID]
		})
	}
}
