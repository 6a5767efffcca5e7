package check

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/lockctl/lockctl/chaos/internal/history"
)

// searchWindow is the number of operations per linearizability search. Consecutive windows of a lock overlap by half. A
// search's memory grows with the square of the window.
const searchWindow = 3000

// checkLinearizability checks the histories of the locks and the registers against their models.
func (c *checker) checkLinearizability() {
	for _, kinds := range heldKinds {
		for _, name := range c.names(kinds...) {
			ops := distinctHolds(c.grants(name, kinds...))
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
	action string // "acquire", "release", or "share" for the first downgrade; only checkExclusion covers upgrades
	id     string
	mode   mode
	usage  usage
	token  uint64
}

// A lockState is the state of the lock model. It is immutable.
type lockState struct {
	holders map[string]usage
	largest largestTokens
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
		if !c.releasedCleanly(o) {
			to = c.firstStall(o, c.holdEnd(o)) // the servers remove the hold only after a running holder would know
		}
		if to < o.granted { // the grant was recorded late
			from = o.called
		}
		add(from, o.granted, lockInput{action: "acquire", id: id, mode: o.mode(), usage: o.usage(o.mode()), token: o.token})
		if o.kind == history.Writer && len(o.changes) > 0 {
			add(o.changes[0].at, o.changes[0].at, lockInput{action: "share", id: id, usage: o.usage(shared)})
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
			return state.(lockState).step(input.(lockInput), limit)
		},
		Equal: func(a, b any) bool {
			x, y := a.(lockState), b.(lockState)
			return x.largest == y.largest && maps.Equal(x.holders, y.holders)
		},
	}
}

func (s lockState) step(in lockInput, limit int) (bool, lockState) {
	_, held := s.holders[in.id]
	next, sum := lockState{map[string]usage{}, s.largest}, in.usage
	for id, u := range s.holders {
		next.holders[id], sum = u, sum.plus(u)
	}
	switch in.action {
	case "acquire":
		floor := s.largest.floor(in.mode)
		next.holders[in.id], next.largest[in.mode] = in.usage, max(s.largest[in.mode], in.token)
		return !held && sum.fits(limit) && (floor == 0 || in.token > floor), next
	case "share":
		if held { // otherwise the hold was lost before the downgrade
			next.holders[in.id] = in.usage
		}
		return true, next
	}
	delete(next.holders, in.id)
	return held, next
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
