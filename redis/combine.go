package redis

import (
	"context"
	"errors"
	"slices"
	"strconv"

	"github.com/redis/go-redis/v9"

	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
)

var _ txstore.Combiner = (*ops)(nil)

// Combines accepts the calls of locks and rate limiters and new queue items, which are small and frequent.
func (o *ops) Combines(c txstore.Call) bool {
	switch c.Op {
	case txstore.OpEnter:
		return c.Enter.Queue.Space == driver.SpaceLock && !reservedKey().MatchString(o.node.layout.lockKey(c.Enter.Queue.Name))
	case txstore.OpLeave:
		return c.Key.Queue.Space == driver.SpaceLock
	case txstore.OpSwap:
		return c.Write.Register.Space == driver.SpaceRate || isPut(c) && len(c.Write.Value) <= txstore.MaxLoggedValue
	default:
		return c.Key.Queue.Space == driver.SpaceRate
	}
}

func isPut(c txstore.Call) bool { return c.Op == txstore.OpSwap && createsItem(*c.Write) }

// Combine runs the calls that can share a script with the first, and declines the others.
func (o *ops) Combine(ctx context.Context, calls []txstore.Call) ([]txstore.Result, error) {
	if !slices.ContainsFunc(calls, isPut) {
		return o.combineCalls(ctx, calls)
	}
	var chosen []txstore.Call
	var positions []int
	results := make([]txstore.Result, len(calls))
	for i, c := range calls {
		results[i].Err = txstore.ErrDeclined
		if !slices.ContainsFunc(chosen, func(other txstore.Call) bool { return !shareScript(c, other) }) {
			chosen, positions = append(chosen, c), append(positions, i)
		}
	}
	run := o.combineCalls
	if isPut(calls[0]) {
		run = o.combinePuts
	}
	executed, err := run(ctx, chosen)
	for i, result := range executed {
		results[positions[i]] = result
	}
	return results, err
}

// shareScript reports whether one script can execute both calls. New items must be distinct, and belong to one queue.
func shareScript(a, b txstore.Call) bool {
	if !isPut(a) || !isPut(b) {
		return isPut(a) == isPut(b)
	}
	return a.Write.Register != b.Write.Register && txstore.Topic(a.Write.Register.Name) == txstore.Topic(b.Write.Register.Name)
}

// combinePuts creates items. It declines those that exist, because a conflict must return the stored row.
func (o *ops) combinePuts(ctx context.Context, calls []txstore.Call) ([]txstore.Result, error) {
	items, quiet := make([]txstore.Write, len(calls)), true
	for i, c := range calls {
		items[i], quiet = *c.Write, quiet && c.Write.Quiet
	}
	rows, err := o.createItems(ctx, items, quiet)
	results := make([]txstore.Result, len(calls))
	for i, row := range rows {
		results[i].Own, results[i].Err = row, err
		if err == nil && row.Version == 0 {
			results[i].Err = txstore.ErrDeclined
		}
	}
	if errors.Is(err, driver.ErrRefused) || errors.Is(err, driver.ErrDenied) { // the declined calls may still succeed
		err = nil
	}
	return results, err
}

// combineCalls runs the calls of locks and rate limiters; lua/combine.lua describes the script's arguments.
func (o *ops) combineCalls(ctx context.Context, calls []txstore.Call) ([]txstore.Result, error) {
	enters := slices.ContainsFunc(calls, func(c txstore.Call) bool { return c.Op == txstore.OpEnter })
	if enters && o.node.refuseEviction(ctx, o.anyKey()) != nil { // the other calls may still succeed
		return nil, txstore.ErrDeclined
	}
	keys, args := slices.Clone(o.keys), make([]string, 0, 10*len(calls))
	script, keysOfCall := combineRegistersScript, make([][]string, len(calls))
	for i, c := range calls {
		lockKeys, own := o.encodeCall(c)
		if lockKeys != nil {
			script = combineScript
		}
		keys, keysOfCall[i] = append(keys, lockKeys...), lockKeys
		args = append(append(args, string(c.Op), strconv.Itoa(len(own))), own...)
	}
	result, err := callDirectly(ctx, o.node, o.request(script, keys, args))
	r, outcome := newReply(result, err, keys)
	switch {
	case outcome == "declined", redis.HasErrorPrefix(err, "NOPERM"): // the user may be denied only one of the keys
		return nil, txstore.ErrDeclined
	case *r.err != nil:
		return nil, *r.err
	case len(r.elements) != len(calls):
		return nil, errMalformed
	}
	results := make([]txstore.Result, len(calls))
	for i, element := range r.elements {
		failure, _ := element.(error)
		own, outcome := newReply(element, o.node.mapError(failure), keysOfCall[i])
		results[i].Position = decodeResult(calls[i], own, outcome)
		results[i].Err = *own.err
	}
	return results, nil
}

// encodeCall returns the keys of a call's lock, if any, and the arguments of its Lua function.
func (o *ops) encodeCall(c txstore.Call) (lockKeys, args []string) {
	switch c.Op {
	case txstore.OpEnter:
		o.node.scratch.Add(c.Enter.Queue.Name)
		return o.node.layout.keys(c.Enter.Queue.Name), enterArgs(*c.Enter)
	case txstore.OpLeave:
		return o.node.layout.keys(c.Key.Queue.Name), []string{c.Session, memberOf(c.Key), c.Key.ID}
	case txstore.OpSwap:
		return nil, swapArgs(*c.Write)
	default:
		return nil, []string{queueMember(c.Key.Queue)}
	}
}

func decodeResult(c txstore.Call, r *reply, outcome string) txstore.Position {
	switch c.Op {
	case txstore.OpEnter:
		return r.entered(outcome)
	case txstore.OpSwap:
		return txstore.Position{Own: r.swapped(c.Write.Register)}
	case txstore.OpGet:
		return txstore.Position{Own: r.row(queueMember(c.Key.Queue)).Row}
	default:
		return txstore.Position{}
	}
}
