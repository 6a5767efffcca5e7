package output

import (
	"fmt"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/recipes"
)

// WaitReport describes a wait in one line. age is how long ago w was read.
func WaitReport(w recipes.WaitInfo, age time.Duration, now time.Time) string {
	var parts []string
	if w.Position > 0 {
		parts = append(parts, ordinal(w.Position)+" in line")
	}
	if w.Lock.Holding > 0 {
		parts = append(parts, heldText(w.Lock, now))
	}
	if w.Freeze != nil {
		parts = append(parts, FreezeText(*w.Freeze, w.Name, now))
	}
	if w.Deadlock != nil {
		parts = append(parts, "deadlock: "+strings.ReplaceAll(w.Deadlock.String(), "; ", ", "))
	}
	if left := w.Estimate - age; left > 0 {
		parts = append(parts, "about "+roughly(left)+" to go")
	}
	return fmt.Sprintf("waiting for %s: %s", w.Name, strings.Join(parts, "; "))
}

// heldText names the first holder of a lock, and reports how long it has held it.
func heldText(lock recipes.Object, now time.Time) string {
	verb := "held by "
	switch {
	case lock.Entries[0].IsDetachedWaiter():
		return "about to be acquired by " + Owners(lock.Entries[:1]) + ", whose turn lapses within seconds unless it polls again"
	case lock.Kind == recipes.KindElection:
		verb = "led by "
	case lock.Kind == recipes.KindJob:
		verb = "held by the job's process "
	case lock.Entries[0].Shared:
		verb = "shared by "
	}
	text := verb + Owners(lock.Holders()[:1])
	if !lock.HeldSince.IsZero() {
		text += " for " + roughly(now.Sub(lock.HeldSince))
	}
	switch e := lock.Entries[0]; {
	case e.IsEnding():
		text += ", but it was broken or is being released, and lasts at most " + UntilText(e.Expires(), now, "its TTL ends")
	case e.Expires().After(now):
		text += ", " + UntilText(e.Expires(), now, "") + " unless it is released or renewed"
	case e.IsDetached():
		text += ", and was due to expire at " + Time(e.Expires())
	}
	if lock.Holding > 1 {
		text += ", and " + human.Count(lock.Holding-1, "other")
	}
	return text
}

// roughly formats a duration with the precision of an estimate.
func roughly(d time.Duration) string {
	switch {
	case d < 90*time.Second:
		return fmt.Sprintf("%ds", max(1, d.Round(time.Second)/time.Second))
	case d < 90*time.Minute:
		return fmt.Sprintf("%dm", d.Round(time.Minute)/time.Minute)
	}
	return human.Compact(d.Round(time.Minute))
}

func ordinal(n int) string {
	suffix := "th"
	if last := n % 10; last >= 1 && last <= 3 && n%100/10 != 1 {
		suffix = [...]string{1: "st", 2: "nd", 3: "rd"}[last]
	}
	return fmt.Sprint(n, suffix)
}
