//go:build linux

package check

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/lockctl/lockctl/chaos/internal/history"
)

// searchWindow is the number of operations per linearizability search. Consecutive windows of a lock overlap by half. A
// search's memory grows with the square of the window.
const searchWindow = 3000

// checkLinearizability checks the histories of the locks and the registers against their models.
func (c *checker) checkLinearizability() {
	for _, kinds := range lockKinds {
		for _, name := range c.names(kinds...) {
			ops := c.grants(name, kinds...)
			for from := 0; from == 0 || from+searchWindow/2 < len(ops); from += searchWindow / 2 {
				c.search(kinds[0]+" "+name, c.lockModel(kinds[0]), c.lockHistory(ops[from:min(from+searchWindow, len(ops))]))
			}
		}
	}
	for name, accesses := range c.accesses() {
		for _, part := range splitAtIdle(accesses) {
			c.search("register "+name, registerModel(), part)
		}
	}
}

func (c *checker) search(object string, model porcupine.Model, ops []porcupine.Operation) {
	c.counts.ModelOps += len(ops)
	c.countCase("model")
	switch porcupine.CheckOperationsTimeout(model, ops, c.opts.SearchTimeout) {
	case porcupine.Illegal:
		c.violation("model", time.Duration(ops[0].Call), "%s: the %d operations from this time on are not linearizable", object, len(ops))
	case porcupine.Unknown:
		c.violation("model", time.Duration(ops[0].Call), "%s: the linearizability check of %d operations timed out after %v, so its result is unknown", object, len(ops), c.opts.SearchTimeout)
	}
}

// A lockInput is an operation in the lock model.
type lockInput struct {
	action string // "acquire", "release", or "share" for a downgrade
	id     string
	units  int
	token  uint64
}

// A lockState is the state of the lock model. It is comparable, so the holders are encoded as a string.
type lockState struct {
	holders string // sorted lines of "id units"
	sum     int
	largest uint64 // the largest token so far
	writers uint64 // the largest token of an exclusive hold
}

// lockHistory converts each grant to an acquire and a release. Omitting a pair never makes a valid history invalid, so
// windows can be checked independently.
//
// If a history has any valid order, it has one in which every acquire takes effect as late as possible and every
// release as early as possible: a shorter hold blocks no other hold, and doesn't reorder grants whose tokens matter.
// lockHistory therefore narrows the operations to those instants. With concurrent readers, there would otherwise be far
// too many orders to search.
func (c *checker) lockHistory(ops []*op) []porcupine.Operation {
	var all []porcupine.Operation
	add := func(call, ret time.Duration, in lockInput) {
		all = append(all, porcupine.Operation{ClientId: len(all), Input: in, Call: int64(call), Return: int64(ret)})
	}
	for _, o := range ops {
		id := fmt.Sprintf("%s/%d", o.key.proc, o.key.op)
		from, to := o.granted, o.release
		if o.releaseErr != "" || o.released == never || c.holdEnd(o) != o.release {
			to = c.firstStall(o, c.holdEnd(o)) // the servers remove the hold only after a running holder would know
		}
		if to < o.granted { // the grant was recorded late
			from = o.called
		}
		add(from, o.granted, lockInput{action: "acquire", id: id, units: units(o), token: o.token})
		if o.downgrading < c.holdEnd(o) {
			add(o.downgrading, o.downgrading, lockInput{action: "share", id: id})
		}
		add(to, max(to, o.granted), lockInput{action: "release", id: id})
	}
	return all
}

func (c *checker) lockModel(kind string) porcupine.Model {
	limit := c.limit(kind)
	return porcupine.Model{
		Init: func() any { return lockState{} },
		Step: func(state, input, _ any) (bool, any) {
			return state.(lockState).step(input.(lockInput), limit, hasOrderedTokens(kind))
		},
		Equal: func(a, b any) bool { return a == b },
	}
}

func (s lockState) step(in lockInput, limit int, ordered bool) (bool, lockState) {
	held, units, rest := s.find(in.id)
	switch in.action {
	case "acquire":
		floor := s.largest
		if in.units < limit {
			floor = s.writers
		}
		if held || s.sum+in.units > limit || ordered && in.token <= floor {
			return false, s
		}
		s = s.with(rest, in.id, in.units, in.units)
		s.largest = max(s.largest, in.token)
		if in.units == limit {
			s.writers = max(s.writers, in.token)
		}
		return true, s
	case "share":
		if !held {
			return true, s // the hold was lost before the downgrade
		}
		return true, s.with(rest, in.id, 1, 1-units)
	}
	if !held {
		return false, s
	}
	s.holders = rest
	s.sum -= units
	return true, s
}

// find returns the units that id holds, and the encoding of the other holders.
func (s lockState) find(id string) (held bool, units int, rest string) {
	var b strings.Builder
	for line := range strings.Lines(s.holders) {
		if holder, n, _ := strings.Cut(strings.TrimSpace(line), " "); holder == id {
			held = true
			_, _ = fmt.Sscan(n, &units) // written by with, so always valid
			continue
		}
		b.WriteString(line)
	}
	return held, units, b.String()
}

func (s lockState) with(rest, id string, units, delta int) lockState {
	lines := append(slices.Collect(strings.Lines(rest)), fmt.Sprintf("%s %d\n", id, units))
	slices.Sort(lines)
	s.holders = strings.Join(lines, "")
	s.sum += delta
	return s
}

// An accessInput is an operation in the register model.
type accessInput struct {
	write bool
	token uint64
	value int64
}

// An accessOutput is the result of an accessInput.
type accessOutput struct {
	unknown  bool
	rejected bool
	value    int64
}

// accesses returns the register operations, by register name.
func (c *checker) accesses() map[string][]porcupine.Operation {
	type key struct {
		opKey
		write bool
	}
	began := map[key]history.Event{}
	all := map[string][]porcupine.Operation{}
	add := func(b history.Event, ret time.Duration, out accessOutput) {
		in := accessInput{write: b.Type == history.Writing, token: b.Token, value: b.Value}
		all[b.Name] = append(all[b.Name], porcupine.Operation{
			ClientId: len(all[b.Name]), Input: in, Output: out, Call: int64(b.T), Return: int64(ret),
		})
	}
	for _, e := range c.events {
		if e.Kind != history.Register {
			continue
		}
		k := key{opKey{e.Proc, e.Op}, e.Type == history.Writing || e.Type == history.Wrote}
		switch e.Type {
		case history.Opening, history.Writing:
			began[k] = e
		case history.Opened, history.Wrote:
			unknown := e.Err != "" && e.Err != history.StaleToken
			ret := e.T
			if unknown {
				ret = never
			}
			add(began[k], ret, accessOutput{unknown: unknown, rejected: e.Err == history.StaleToken, value: e.Value})
			delete(began, k)
		}
	}
	for _, b := range began { // their processes were killed
		add(b, never, accessOutput{unknown: true})
	}
	return all
}

// splitAtIdle splits ops into parts of about searchWindow operations, at points where none is in progress. An operation
// that never returned may take effect at any time, so it is included in all later parts.
func splitAtIdle(ops []porcupine.Operation) [][]porcupine.Operation {
	slices.SortFunc(ops, func(a, b porcupine.Operation) int { return cmp.Compare(a.Call, b.Call) })
	var parts [][]porcupine.Operation
	var part, pending []porcupine.Operation
	busyUntil := int64(0)
	for _, o := range ops {
		if len(part) >= searchWindow && o.Call > busyUntil {
			parts = append(parts, part)
			part = slices.Clone(pending)
		}
		part = append(part, o)
		if o.Return == int64(never) {
			pending = append(pending, o)
		} else {
			busyUntil = max(busyUntil, o.Return)
		}
	}
	return append(parts, part)
}

// A registerState is the state of the register model. It is unknown at the start of each part.
type registerState struct {
	known bool
	token uint64
	value int64
}

func registerModel() porcupine.Model {
	return porcupine.Model{
		Init: func() any { return registerState{} },
		Step: func(state, input, output any) (bool, any) {
			return state.(registerState).step(input.(accessInput), output.(accessOutput))
		},
		Equal: func(a, b any) bool { return a == b },
	}
}

func (s registerState) step(in accessInput, out accessOutput) (bool, registerState) {
	stale := s.known && in.token < s.token
	switch {
	case out.unknown && (stale || !s.known):
		return true, s
	case out.rejected:
		return stale || !s.known, s
	case stale:
		return false, s
	case in.write:
		return true, registerState{true, in.token, in.value}
	case !out.unknown && s.known && out.value != s.value:
		return false, s
	case out.unknown:
		return true, registerState{s.known, in.token, s.value}
	}
	return true, registerState{true, in.token, out.value}
}
