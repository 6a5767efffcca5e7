package operate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/recipes"
)

// Remove deletes an object's stored state; see [recipes.Client.Remove]. The seen argument is the object as the
// caller last observed it. An interrupted removal of a queue or a Once is logged too.
func (c *Client) Remove(ctx context.Context, seen recipes.Object, reason string) error {
	if err := c.requireRecipes("stored objects"); err != nil {
		return err
	}
	act := recipes.Act{Do: recipes.ActRemove, Kind: seen.Kind, Name: seen.Name, Before: describeRemoved(seen), Reason: reason}
	err := c.Recipes.Remove(ctx, seen.Kind.Family(), seen.Name)
	if MayBePartial(seen, err) {
		act.After = "interrupted; items may remain"
	} else if err != nil {
		return err
	}
	c.Note(ctx, act)
	return err
}

// describeRemoved summarizes an object without its values, which would outlive their removal in the audit log.
func describeRemoved(o recipes.Object) string {
	if s, ok := o.State.(recipes.RegisterState); ok {
		if _, err := strconv.ParseInt(string(s.Value), 10, 64); err != nil || o.Kind != recipes.KindCounter {
			return describeValue(s)
		}
	}
	return human.Summary(election.WithoutValue(o), time.Now())
}

func describeValue(s recipes.RegisterState) string {
	if s.Value == nil { // it is hidden or malformed, so its size is unknown
		return versionText(s.Version)
	}
	return fmt.Sprintf("%s, %d bytes", versionText(s.Version), len(s.Value))
}

// RemoveOnceResult deletes the result of one key; see [recipes.Client.RemoveOnceResult]. A removal that may be incomplete is
// logged too.
func (c *Client) RemoveOnceResult(ctx context.Context, name, key, reason string) (removed bool, err error) {
	if err := c.requireRecipes("stored objects"); err != nil {
		return false, err
	}
	act := recipes.Act{Do: recipes.ActRemove, Kind: recipes.KindOnce, Name: name, Part: key, Reason: reason}
	if removed, err = c.Recipes.RemoveOnceResult(ctx, name, key); err != nil {
		act.After = "interrupted; the result may remain"
	}
	if removed {
		c.Note(ctx, act)
	}
	return removed, err
}

// MayBePartial reports whether [Client.Remove] may have deleted some items of a queue, or results of a Once,
// before it returned err.
func MayBePartial(removed recipes.Object, err error) bool {
	once, _ := removed.State.(recipes.OnceState)
	return (removed.Kind == recipes.KindQueue || once.Retention > 0) && (errors.Is(err, recipes.ErrUnavailable) || errors.Is(err, context.Canceled) ||
		errors.Is(err, context.DeadlineExceeded))
}

// RemoveLatch removes a latch if it is open; see [recipes.Latch.Remove].
func (c *Client) RemoveLatch(ctx context.Context, name, reason string) error {
	if err := c.requireRecipes("latches"); err != nil {
		return err
	}
	latch, err := c.Recipes.Latch(name, 1) // Remove ignores the count
	if err != nil {
		return err
	}
	if err := latch.Remove(ctx); err != nil {
		return err
	}
	c.Note(ctx, recipes.Act{Do: recipes.ActRemove, Kind: recipes.KindLatch, Name: name, Reason: reason})
	return nil
}

// SetBarrier sets a barrier if set is true, and lifts it otherwise. It does nothing if the barrier is already
// in that state.
func (c *Client) SetBarrier(ctx context.Context, name string, set bool, reason string) error {
	if err := c.requireRecipes("barriers"); err != nil {
		return err
	}
	barrier, err := c.Recipes.Barrier(name)
	if err != nil {
		return err
	}
	act, change := recipes.Act{Do: recipes.ActLift, Kind: recipes.KindBarrier, Name: name, Reason: reason}, barrier.Lift
	if set {
		act.Do, change = recipes.ActSet, barrier.Set
	}
	was, err := barrier.IsSet(ctx)
	if err != nil || was == set {
		return err
	}
	if err := change(ctx); err != nil {
		return err
	}
	c.Note(ctx, act)
	return nil
}

// SetValue writes the value of a register if the register is still at the given version; see
// [recipes.Register.CompareAndSwap]. A nil version writes unconditionally. The audit entry records the
// versions but not the values, which some users may not be allowed to see.
func (c *Client) SetValue(
	ctx context.Context, name string, value json.RawMessage, version *uint64, reason string,
) (written recipes.Versioned[json.RawMessage], err error) {
	if err := c.requireRecipes("registers"); err != nil {
		return written, err
	}
	r, err := recipes.NewRegister[json.RawMessage](c.Recipes, name)
	if err != nil {
		return written, err
	}
	act := recipes.Act{Do: recipes.ActSet, Kind: recipes.KindRegister, Name: name, Reason: reason}
	if version == nil {
		written, err = r.Update(ctx, func(json.RawMessage) (json.RawMessage, error) { return value, nil })
	} else {
		written, err = r.CompareAndSwap(ctx, *version, value)
		act.Before = versionText(*version)
	}
	if err != nil {
		return written, err
	}
	act.After = versionText(written.Version)
	c.Note(ctx, act)
	return written, nil
}

func versionText(version uint64) string { return "version " + strconv.FormatUint(version, 10) }
