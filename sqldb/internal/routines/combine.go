package routines

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"

	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// CombiningOps adds txstore.Combiner to the Ops of a database that has the routine "combine".
type CombiningOps struct{ *Ops }

var _ txstore.Combiner = CombiningOps{}

// Combines implements txstore.Combiner. It accepts the calls that acquire and release locks.
func (CombiningOps) Combines(c txstore.Call) bool {
	return c.Op == txstore.OpEnter && c.Enter.Queue.Space == driver.SpaceLock || c.Op == txstore.OpLeave && c.Key.Queue.Space == driver.SpaceLock
}

// A listedCall is an element of the JSON array that is the argument of Combine.
type listedCall struct {
	Index    int        `json:"i"`
	Op       txstore.Op `json:"op"`
	Session  string     `json:"session"`
	Name     string     `json:"name"` // in hexadecimal
	ID       string     `json:"id"`
	Revision uint64     `json:"revision"`
	Lane     int        `json:"lane"`
	Sequence uint64     `json:"sequence"`
	Value    []byte     `json:"value"`
	Quiet    bool       `json:"quiet"`
}

func listCall(i int, c txstore.Call) listedCall {
	if e := c.Enter; c.Op == txstore.OpEnter {
		return listedCall{
			Index: i, Op: c.Op, Session: e.Session, Name: hex.EncodeToString([]byte(e.Queue.Name)), ID: e.ID,
			Lane: e.Lane, Sequence: e.Sequence, Value: nonNull(e.Value), Quiet: e.Quiet,
		}
	}
	return listedCall{Index: i, Op: c.Op, Session: c.Session, Name: hex.EncodeToString([]byte(c.Key.Queue.Name)), ID: c.Key.ID, Revision: c.Key.Revision}
}

// Combine implements txstore.Combiner. For each call that was executed, the result has that call's rows, followed by a row
// "called" whose number is its index. A row "declined" means that all calls were rolled back.
func (o CombiningOps) Combine(ctx context.Context, calls []txstore.Call) ([]txstore.Result, error) {
	list, results := make([]listedCall, len(calls)), make([]txstore.Result, len(calls))
	for i, c := range calls {
		list[i], results[i].Err = listCall(i, c), txstore.ErrDeclined
	}
	text, err := json.Marshal(list)
	if err != nil {
		return nil, err
	}
	r, err := o.query(ctx, "combine", string(text))
	switch {
	case errors.Is(err, recipes.ErrNoStore), errors.Is(err, driver.ErrDenied): // version 1 and its grants lack the routine
		return nil, txstore.ErrDeclined
	case err != nil:
		return nil, err
	case r.find("declined").tag != "":
		return nil, txstore.ErrDeclined
	}
	start := 0
	for end, rec := range r {
		if rec.tag != "called" {
			continue
		}
		own, result := r[start:end], &results[rec.number]
		result.Err = own.failure()
		if calls[rec.number].Op == txstore.OpEnter {
			result.Position, result.Err = own.position(result.Err)
		}
		start = end + 1
	}
	return results, nil
}
