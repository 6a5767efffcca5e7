// Package vault provides the resources that the locks in a chaos run protect: registers outside the cluster.
//
// A register remembers the highest fencing token of any read or write, and rejects lower tokens. Each register
// has an unfenced twin that accepts every write, which shows how many updates would be lost without fencing.
package vault

import (
	"errors"
	"sync"

	"github.com/lockctl/lockctl/chaos/internal/history"
)

// A Request is a read or write of a register.
type Request struct {
	Name  string `json:"name"`
	Write bool   `json:"write,omitempty"` // false for a read
	Token uint64 `json:"token"`
	Value int64  `json:"value,omitempty"`
}

// A Reply is the response to a [Request].
type Reply struct {
	Value    int64 `json:"value"`
	Rejected bool  `json:"refused,omitempty"`
}

// A Register is the state of one register and of its twin.
type Register struct {
	Token  uint64
	Value  int64
	Writes int // accepted writes

	Late int   // writes that were rejected because of a stale token
	Twin int64 // the value of the unfenced twin
	Lost int   // updates that the twin lost because a late write overwrote them
}

// A Vault stores registers. The zero value is empty and ready to use. It is safe for concurrent use.
type Vault struct {
	mu        sync.Mutex
	registers map[string]*Register
}

// Do executes a request.
func (v *Vault) Do(r Request) Reply {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.registers == nil {
		v.registers = map[string]*Register{}
	}
	reg := v.registers[r.Name]
	if reg == nil {
		reg = &Register{}
		v.registers[r.Name] = reg
	}
	stale := r.Token < reg.Token
	if r.Write {
		if stale {
			reg.Late++
		}
		if r.Value <= reg.Twin {
			reg.Lost++
		}
		reg.Twin = r.Value
	}
	if stale {
		return Reply{Rejected: true}
	}
	reg.Token = r.Token
	if r.Write {
		reg.Value = r.Value
		reg.Writes++
	}
	return Reply{Value: reg.Value}
}

// Registers returns a copy of every register, by name.
func (v *Vault) Registers() map[string]Register {
	v.mu.Lock()
	defer v.mu.Unlock()
	registers := map[string]Register{}
	for name, r := range v.registers {
		registers[name] = *r
	}
	return registers
}

// A Client accesses a vault for one process, and records every access. It is safe for concurrent use.
type Client struct {
	roundTrip func(Request) (Reply, error)
	history   history.Recorder
}

// NewClient returns a client that sends its requests with roundTrip, such as [Conn.RoundTrip].
func NewClient(roundTrip func(Request) (Reply, error), log history.Recorder) *Client {
	return &Client{roundTrip, log}
}

// ErrStaleToken means that the register has already seen a higher fencing token.
var ErrStaleToken = errors.New(history.StaleToken)

// Open reads a register with a fencing token, on behalf of operation op.
func (c *Client) Open(op history.Event, name string, token uint64) (int64, error) {
	return c.access(op, history.Opening, history.Opened, Request{Name: name, Token: token})
}

// Write writes a register with a fencing token, on behalf of operation op.
func (c *Client) Write(op history.Event, name string, token uint64, value int64) error {
	_, err := c.access(op, history.Writing, history.Wrote, Request{Name: name, Token: token, Value: value, Write: true})
	return err
}

func (c *Client) access(op history.Event, before, after history.EventType, r Request) (int64, error) {
	e := history.Event{Loop: op.Loop, Op: op.Op, Kind: history.Register, Name: r.Name, Token: r.Token, Value: r.Value, Type: before}
	c.history.Add(e)
	reply, err := c.roundTrip(r)
	switch {
	case err == nil && reply.Rejected:
		err = ErrStaleToken
	case err == nil:
		e.Value = reply.Value
	}
	if err != nil {
		e.Err = err.Error()
	}
	e.Type = after
	c.history.Add(e)
	return reply.Value, err
}
