package lockapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/recipes"
)

// causeTimeout limits the search for the cause of a loss, because the holder works until it gets the response.
const causeTimeout = 500 * time.Millisecond

// clockTolerance allows for the clocks of different replicas.
const clockTolerance = time.Second

// The values of Problem.Reason.
const (
	reasonExpired  = "expired"
	reasonReleased = "released"
	reasonBroken   = "broken"
)

// A loss describes how a hold or a wait ended. Whatever is unknown is empty.
//
// None of it is redacted: operators and their reasons require only access.See, which access.Lock includes.
type loss struct {
	reason string
	by     recipes.Owner
	why    string
}

// lostProblem explains why the renewal of a hold has failed with err, which is recipes.ErrLost.
func (c *call) lostProblem(client *recipes.Client, key recipes.HoldKey, err error) *Problem {
	l := c.findLoss(client, key, err)
	text := fmt.Sprintf("The hold of lock %q has expired, or was released or broken. Stop the work", key.Name())
	if l.reason != "" { // appended, because programs that predate Problem.Reason match the first sentence
		text += ". Cause: " + l.reason
	}
	return l.problem(text)
}

// evictedProblem explains why a waiter was evicted or withdrawn. holds means that its ID has a broken hold instead.
func evictedProblem(lost *recipes.LostError, holds bool) *Problem {
	l, what := lossFromBreak(lost.By, lost.Why), "ended"
	switch {
	case holds:
		return l.problem(fmt.Sprintf("Release this ID before you acquire lock %q again, because its hold was broken", lost.Name))
	case l.reason == reasonReleased:
		what = "withdrawn"
	}
	return l.problem(fmt.Sprintf("The wait for lock %q was %s", lost.Name, what))
}

// problem returns the response for l. Its detail continues the given sentence.
func (l loss) problem(sentence string) *Problem {
	p := &Problem{Status: http.StatusGone, Code: Lost, Reason: l.reason, Why: human.Clip(l.why, maxText)}
	if l.by != (recipes.Owner{}) {
		p.By = l.by.String()
		sentence += " by " + p.By
	}
	if p.Why != "" {
		sentence += ": " + strings.TrimSuffix(p.Why, ".")
	}
	p.Detail = sentence + "."
	return p
}

// findLoss consults the seal and the audit log, which are written before a hold is removed, and then the hold's record.
func (c *call) findLoss(client *recipes.Client, key recipes.HoldKey, err error) loss {
	if sealed, ok := errors.AsType[*recipes.LostError](err); ok && sealed.Why != "" {
		return lossFromBreak(sealed.By, sealed.Why)
	}
	ctx, cancel := context.WithTimeout(c.r.Context(), causeTimeout)
	defer cancel()
	acts, _ := client.RecentActs(ctx) // the record may still know
	if i := slices.IndexFunc(acts, func(a recipes.Act) bool {
		return a.Do == recipes.ActBreak && a.Name == key.Name() && a.Part == key.EntryID()
	}); i >= 0 {
		if acts[i].After != "" { // the break has failed, but the record may report it all the same
			return loss{}
		}
		return lossFromBreak(acts[i].By, acts[i].Reason)
	}
	switch record := c.backend.findEnded(ctx, key); {
	case record.End == recipes.EndBroken:
		return lossFromBreak(record.By, record.Reason)
	case record.End == recipes.EndReleased:
		return loss{reason: reasonReleased}
	case record.End == recipes.EndSession && wasDue(record):
		return loss{reason: reasonExpired}
	default:
		return loss{}
	}
}

// wasDue reports whether a hold had reached its expiry when it ended. A store can also drop it earlier, as in a restore.
func wasDue(record recipes.HoldRecord) bool {
	expiry, err := time.Parse(time.RFC3339, strings.TrimPrefix(record.Reason, recipes.ReasonDetached))
	return err == nil && expiry.Sub(record.Ended.At) <= clockTolerance
}

// lossFromBreak describes a break, which may have been part of a release.
func lossFromBreak(by recipes.Owner, why string) loss {
	if lost := (recipes.LostError{Reason: recipes.LostBroken, Why: why}); lost.Released() {
		return loss{reason: reasonReleased} // by may be a replica, and not the caller that it acted for
	}
	return loss{reasonBroken, by, why}
}
