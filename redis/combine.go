package redis

import (
	"context"
	"slices"
	"strconv"

	"github.com/redis/go-redis/v9"

	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
)

var _ txstore.Combiner = (*ops)(nil)

// Combines accepts the calls of locks and rate limiters, which are small and frequent.
func (o *ops) Combines(c txstore.Call) bool {
	switch c.Op {
	case txstore.OpEnter:
		return c.Enter.Queue.Space == driver.SpaceLock && !reservedKey().MatchString(o.node.layout.lockKey(c.Enter.Queue.Name))
	case txstore.OpLeave:
		return c.Key.Queue.Space == driver.SpaceLock
	case txstore.OpSwap:
		return c.Write.Register.Space == driver.SpaceRate
	default:
		return c.Key.Queue.Space == driver.SpaceRate
	}
}

// Combine runs the calls in one script; lua/combine.lua describes its arguments.
func (o *ops) Combine(ctx context.Context, calls []txstore.Call) ([]txstore.Result, error) {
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
