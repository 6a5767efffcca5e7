package console

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockctl/lockctl/console/internal/action"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/console/internal/ui"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
)

// An acknowledgement is an audit entry, but a backend's audit log keeps only its latest entries. The console therefore
// also keeps the active acknowledgements in a register, which it reads at startup. Earlier versions ignore the register.

const (
	ackSpace, ackName = "ack", "active"
	maxAckBytes       = 200 << 10 // a register can store 256 KiB
)

// activeAcks is the value of the register.
type activeAcks struct {
	Acts []recipes.Act `json:"acts"` // oldest first
}

// with returns the acknowledgements that are active after an audit entry. If there are too many, it drops the oldest.
func (s activeAcks) with(act recipes.Act) activeAcks {
	superseded := false // a resolution can be stored after the acknowledgement of a recurrence
	s.Acts = slices.DeleteFunc(s.Acts, func(a recipes.Act) bool {
		same := a.Name == act.Name && a.Part == act.Part && a.Kind.Family() == act.Kind.Family()
		superseded = superseded || same && a.At.After(act.At)
		until, err := time.Parse(time.RFC3339, a.After)
		return same && !a.At.After(act.At) || err != nil || until.Before(act.At)
	})
	if act.Do == recipes.ActAcknowledge && !superseded {
		s.Acts = append(s.Acts, act)
	}
	size := 0
	for i, a := range slices.Backward(s.Acts) {
		data, _ := json.Marshal(a) // if this fails, so does the update of the register
		size += len(data) + len(",")
		if size > maxAckBytes {
			return activeAcks{s.Acts[i+1:]}
		}
	}
	return s
}

// ackStorage returns where an acknowledgement of the problem would be stored now.
func (c *Console) ackStorage(p problems.Problem) ui.AckStorage {
	_, hasHistory := c.opts.Record.(auditLog)
	status, _ := c.model.Backend(p.Backend)
	writable := c.hasWritableLog(p.Backend, p.Name)
	switch {
	case writable && status.State == live.StateLive:
		return ui.AckInBackend
	case writable && hasHistory:
		return ui.AckInHistoryDuringOutage
	case writable:
		return ui.AckBlockedByOutage
	case hasHistory:
		return ui.AckInHistory
	}
	return ui.AckInMemory
}

// hasWritableLog reports whether entries about the named object belong in the backend's own audit log. An empty name
// stands for the problem that the backend is unreachable.
func (c *Console) hasWritableLog(backend, name string) bool {
	status, _ := c.model.Backend(backend)
	return name != "" && c.backends[backend].Act != nil && !status.Leases
}

// storeAct writes an audit entry to the backend or else to the history database, so that it survives a restart and
// reaches other consoles. If neither is possible, it does nothing.
func (c *Console) storeAct(ctx context.Context, b Backend, act recipes.Act) error {
	if c.hasWritableLog(b.Name, act.Name) {
		client, err := b.open(ctx, act.By)
		if err != nil {
			return err
		}
		defer func() { _ = client.Close() }() // an error does not undo the write
		if client.Recipes != nil {
			return c.storeInBackend(ctx, b.Name, client.Recipes, act)
		}
	}
	return c.storeInHistory(ctx, b, act)
}

func (c *Console) storeInHistory(ctx context.Context, b Backend, act recipes.Act) error {
	if log, ok := c.opts.Record.(auditLog); ok {
		return log.Note(ctx, b.recordedName(), act)
	}
	return nil
}

// storeInBackend writes to the audit log and the register. It orders the writes so that a failure between them never
// leaves an acknowledgement in the register that the audit log lacks or has ended.
func (c *Console) storeInBackend(ctx context.Context, backend string, client *recipes.Client, act recipes.Act) error {
	if act.Do == recipes.ActAcknowledge {
		if err := client.NoteAct(ctx, act); err != nil {
			return err
		}
		if err := updateActiveAcks(ctx, client, act); err != nil { // the acknowledgement is already in effect
			c.opts.Warn(fmt.Sprintf("the acknowledgement for %q is only in the audit log of %s, so a restart can lose it: %v", act.Name, backend, err))
		}
		return nil
	}
	// A register that the console may not write, or cannot decode, has not received the acknowledgement either.
	if err := updateActiveAcks(ctx, client, act); err != nil && !errors.Is(err, recipes.ErrDenied) && !errors.Is(err, recipes.ErrConflict) {
		return err
	}
	return client.NoteAct(ctx, act)
}

func updateActiveAcks(ctx context.Context, client *recipes.Client, act recipes.Act) error {
	register, err := recipes.NewRegisterIn[activeAcks](client, ackSpace, ackName)
	if err != nil {
		return err
	}
	_, err = register.Update(ctx, func(s activeAcks) (activeAcks, error) { return s.with(act), nil })
	return err
}

// restoreAcknowledgements reads a backend's register once, and retries while the backend is unreachable. Later
// acknowledgements arrive through the audit log.
func (c *Console) restoreAcknowledgements(ctx context.Context, b Backend) {
	connected, err := awaitClient(ctx, b.Client)
	client, ok := connected.(*recipes.Client)
	if err != nil || !ok {
		return
	}
	backoff := retry.Backoff{Initial: 100 * time.Millisecond, Max: 5 * time.Second}
	for ctx.Err() == nil {
		err := c.readAcknowledgements(ctx, b.Name, client)
		if errors.Is(err, recipes.ErrConflict) {
			c.opts.Warn(fmt.Sprintf("cannot restore the acknowledgements of %s: %v", b.Name, err))
		}
		if err == nil || errors.Is(err, recipes.ErrConflict) || errors.Is(err, recipes.ErrClosed) {
			return
		}
		if errors.Is(err, recipes.ErrDenied) { // an operator may fix that, but not within seconds
			retry.Sleep(ctx, time.Minute)
		}
		backoff.Wait(ctx)
	}
}

func (c *Console) readAcknowledgements(ctx context.Context, backend string, client *recipes.Client) error {
	register, err := recipes.NewRegisterIn[activeAcks](client, ackSpace, ackName)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, action.Timeout)
	defer cancel()
	stored, err := register.Get(ctx)
	if err != nil || len(stored.Value.Acts) == 0 {
		return err
	}
	// An earlier version removes an acknowledgement only in the audit log, so both must be applied together.
	log, err := client.Acts(ctx)
	if err != nil && !errors.Is(err, recipes.ErrConflict) {
		return err
	}
	c.alerts.ApplyAuditLog(backend, append(stored.Value.Acts, log...))
	return nil
}
