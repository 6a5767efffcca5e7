package output

import (
	"fmt"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/recipes"
)

// FreezeJSON is the JSON form of a freeze. Name is its target.
type FreezeJSON struct {
	Header
	Prefix bool          `json:"prefix"`           // true if the target, which is in "name", is a prefix
	Until  time.Time     `json:"until,omitzero"`   // when the freeze expires
	Reason string        `json:"reason,omitempty"` // the reason for the freeze
	By     recipes.Owner `json:"by"`               // the process that set the freeze
	At     time.Time     `json:"at"`               // when the freeze was set, by that process's clock
}

// NewFreezeJSON returns the JSON form of a freeze on c's backend.
func NewFreezeJSON(c *backend.Conn, f recipes.Freeze) FreezeJSON {
	_, prefix := f.Prefix()
	return FreezeJSON{NewHeader(c, f.Target), prefix, f.Until, f.Reason, f.By, f.At}
}

// WriteFreezes lists freezes in the selected format.
func WriteFreezes(env *cmdutil.Env, c *backend.Conn, freezes []recipes.Freeze) error {
	if env.JSON() {
		return WriteEachJSON(env, freezes, func(f recipes.Freeze) any { return NewFreezeJSON(c, f) })
	}
	if len(freezes) == 0 {
		env.Logf("nothing is frozen")
		return nil
	}
	return table[recipes.Freeze]{rows: freezes, columns: []column[recipes.Freeze]{
		{header: "TARGET", cell: func(f recipes.Freeze) string { return clipCell(f.Target) }},
		{header: "SINCE", cell: func(f recipes.Freeze) string { return Time(f.At) }},
		{header: "UNTIL", cell: func(f recipes.Freeze) string { return timeOr(f.Until, "unfreeze") }},
		{header: "BY", cell: func(f recipes.Freeze) string { return clipCell(Operator(f.By)) }},
		{header: "REASON", cell: func(f recipes.Freeze) string { return clipCell(f.Reason) }, hideIfEmpty: true},
	}}.render().Write(env.Stdout)
}

// FreezeText describes the freeze that covers a name.
func FreezeText(f recipes.Freeze, name string, now time.Time) string {
	text := "frozen by " + Operator(f.By) + " " + UntilText(f.Until, now, "it is unfrozen")
	if f.Target != name {
		text += fmt.Sprintf(", as part of %q", f.Target)
	}
	return withReason(text, f.Reason)
}

// EndedFreezeText describes a freeze that an operator has ended.
func EndedFreezeText(f recipes.Freeze) string {
	return withReason("frozen by "+Operator(f.By), f.Reason)
}

// lockFreezeText is like FreezeText. Only its entries show that a semaphore is exempt, so it qualifies the text for an idle one.
func lockFreezeText(f recipes.Freeze, lock recipes.Object, now time.Time) string {
	text := FreezeText(f, lock.Name, now)
	if lock.Kind == recipes.KindSemaphore && len(lock.Entries) == 0 && f.Target != lock.Name {
		text += "; requests through ratelimit.Concurrency are exempt"
	}
	return text
}

// UntilText describes when a freeze or a pause ends. otherwise completes "until" if the end is zero.
func UntilText(end, now time.Time, otherwise string) string {
	switch {
	case end.IsZero():
		return "until " + otherwise
	case !end.After(now):
		return fmt.Sprintf("until %s, which has already passed", Time(end))
	case end.After(now.AddDate(100, 0, 0)): // a time.Duration would overflow
		return "until " + Time(end)
	}
	return fmt.Sprintf("until %s (%s from now)", Time(end), roughly(end.Sub(now)))
}

// Operator names the person behind an action, which matters more than the process that has long exited.
func Operator(o recipes.Owner) string {
	if o.User == "" || o.Host == "" || o.Label != "" {
		return o.String()
	}
	return o.User + "@" + o.Host
}

func withReason(text, reason string) string {
	if reason == "" {
		return text
	}
	return text + ": " + reason
}
