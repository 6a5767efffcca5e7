package redis

import (
	"errors"
	"time"

	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A reply reads the elements of a recipe script's reply in order. After a failed request or a malformed element, it returns
// zero values, and *err has the first error.
type reply struct {
	elements []any
	err      *error
}

func (r *reply) more() bool { return len(r.elements) > 0 }

func nextElement[T any](r *reply) (element T) {
	ok := r.more()
	if ok {
		element, ok = r.elements[0].(T)
		r.elements = r.elements[1:]
	}
	if !ok && *r.err == nil {
		*r.err = errMalformed
	}
	return element
}

func (r *reply) text() string  { return nextElement[string](r) }
func (r *reply) number() int64 { return nextElement[int64](r) }
func (r *reply) flag() bool    { return r.number() != 0 }
func (r *reply) list() *reply  { return &reply{nextElement[[]any](r), r.err} }

// flags reads a list of n flags.
func (r *reply) flags(n int) ([]bool, error) {
	list, flags := r.list(), make([]bool, n)
	for i := range flags {
		flags[i] = list.flag()
	}
	return flags, *r.err
}

// row reads the row of a member. It returns the zero row if there is none.
func (r *reply) row(member string) storedRow {
	text := r.text()
	if text == "" {
		return storedRow{}
	}
	return (&fields{text, r.err}).row(member)
}

func (r *reply) expiries() (e txstore.Expiries) {
	list := r.list()
	e.Next = time.Duration(list.number()) * time.Millisecond
	for expired := list.list(); expired.more(); {
		e.Expired = append(e.Expired, expired.text())
	}
	return e
}

func (r *reply) position() (p txstore.Position) {
	p.Lease = r.text()
	p.Own = r.row(r.text()).Row
	if r.more() {
		p.Ahead = new(r.row(r.text()).Row)
	}
	return p
}

// entered reads the reply of the Lua function enter.
func (r *reply) entered(outcome string) txstore.Position {
	p := r.position()
	p.Last = outcome == "entered"
	return p
}

// swapped reads the reply of the Lua function swap.
func (r *reply) swapped(register driver.Queue) txstore.Row {
	if errors.Is(*r.err, driver.ErrConflict) {
		return r.row(queueMember(register)).Row
	}
	return txstore.Row{Version: uint64(r.number()), Created: time.UnixMicro(r.number()).UTC()}
}
