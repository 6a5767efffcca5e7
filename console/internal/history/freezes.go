package history

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// A Freeze is a past or active freeze. If the audit log has only its end, just Target and Ended are set.
type Freeze struct {
	recipes.Freeze
	Ended time.Time // when it expired, or was lifted or replaced; zero if it is active
	// EndUnknown means that the freeze is no longer active, but its end is not in the audit log. Ended is an upper bound.
	EndUnknown bool
}

// Period returns when the freeze was in effect.
func (f Freeze) Period(now time.Time) Period {
	if f.Ended.IsZero() {
		return Period{From: f.At, Until: now}
	}
	return Period{From: f.At, Until: f.Ended}
}

// ReadFreezes reconstructs the freezes of one backend from its audit log, oldest first. active lists the backend's current
// freezes if known is set. They can be older than the audit log.
func ReadFreezes(ctx context.Context, log ActSource, active []recipes.Freeze, known bool, now time.Time) ([]Freeze, error) {
	var acts []recipes.Act
	for a, err := range log.Acts(ctx, record.Query{Actions: []recipes.Action{recipes.ActFreeze, recipes.ActUnfreeze}, Limit: -1}) {
		if err != nil {
			return nil, err
		}
		acts = append(acts, a.Act)
	}
	slices.Reverse(acts)
	all := replayFreezes(acts)
	active = slices.Clone(active)
	for i := range all {
		f := &all[i]
		// The database stores microseconds.
		j := slices.IndexFunc(active, func(a recipes.Freeze) bool { return a.Target == f.Target && a.At.Sub(f.At).Abs() < time.Microsecond })
		switch {
		case j >= 0:
			f.Ended, active = time.Time{}, slices.Delete(active, j, j+1)
		case !f.Ended.IsZero():
		case !f.Until.IsZero() && !f.Until.After(now):
			f.Ended = f.Until
		case known:
			f.Ended, f.EndUnknown = now, true
		}
	}
	for _, f := range active {
		all = append(all, Freeze{Freeze: f})
	}
	slices.SortStableFunc(all, func(a, b Freeze) int { return a.At.Compare(b.At) })
	return all, nil
}

// replayFreezes returns the freezes that chronological audit entries start. It sets Ended for those that an entry ends.
func replayFreezes(acts []recipes.Act) (all []Freeze) {
	open := map[string][]int{} // indexes into all, by target
	for _, a := range acts {
		candidates := slices.DeleteFunc(open[a.Name], func(i int) bool { return !all[i].Until.IsZero() && a.At.Sub(all[i].Until) > time.Second })
		if j := slices.IndexFunc(candidates, func(i int) bool { return ends(a, all[i].Freeze) }); j >= 0 {
			all[candidates[j]].Ended = a.At
			candidates = slices.Delete(candidates, j, j+1)
		} else if a.Before != "" {
			all = append(all, Freeze{Freeze: recipes.Freeze{Target: a.Name}, Ended: a.At})
		}
		if a.Do == recipes.ActFreeze {
			until, _ := time.Parse("until "+time.RFC3339, a.After) // zero if the freeze has no expiry
			candidates = append(candidates, len(all))
			all = append(all, Freeze{Freeze: recipes.Freeze{Target: a.Name, Until: until, Reason: a.Reason, By: a.By, At: a.At}})
		}
		open[a.Name] = candidates
	}
	return all
}

// ends reports whether an audit entry replaces or lifts a freeze with the same target.
func ends(a recipes.Act, f recipes.Freeze) bool {
	if a.Do == recipes.ActFreeze {
		return a.Reason == f.Reason
	}
	start, truncated := strings.CutSuffix(a.Before, "…")
	return a.Before == f.String() || truncated && strings.HasPrefix(f.String(), start)
}
