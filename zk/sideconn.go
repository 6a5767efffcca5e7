package zk

import (
	"context"
	"errors"
	"sync"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/zk/internal/wire"
)

// maxInboxEvents limits the events that wait for one watcher, which otherwise pile up behind a blocked sink.
const maxInboxEvents = 100_000

var errOverflow = errors.New("the watcher fell behind")

// A sideConn is a read-only connection that recursive watches and bulk reads share. It is separate from the session's
// connection for two reasons: large replies would delay renewals, and before ZooKeeper 3.9 any other watch on the same
// node would replace a recursive one.
type sideConn struct {
	slot  *sideSlot
	close context.CancelFunc
	users int // guarded by slot.mu

	dialed  chan struct{} // closed when conn and dialErr are set
	conn    *wire.TreeConn
	dialErr error

	mu      sync.Mutex
	inboxes map[*eventInbox]struct{}
}

// A sideSlot holds a store's sideConn while it has users, because servers limit the connections per host. The zero
// value is ready to use.
type sideSlot struct {
	mu      sync.Mutex
	dialer  *wire.TreeDialer
	current *sideConn // nil if there are no users
}

// acquire returns the slot's connection, which the caller must release. It dials if there is none or it has broken.
func (slot *sideSlot) acquire(ctx context.Context, s *store) (*sideConn, error) {
	slot.mu.Lock()
	if slot.current == nil || slot.current.broken() {
		slot.current = slot.dial(s)
	}
	c := slot.current
	c.users++
	slot.mu.Unlock()

	var err error
	select {
	case <-c.dialed:
		err = c.dialErr
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil {
		c.release()
		return nil, err
	}
	return c, nil
}

// dial starts connecting in the background, so that all callers share one attempt. The caller must hold slot.mu.
func (slot *sideSlot) dial(s *store) *sideConn {
	if slot.dialer == nil {
		slot.dialer = wire.NewTreeDialer(wire.TreeConfig{
			Servers: s.orderServers(s.servers), Timeout: s.opts.TTL, TLS: s.opts.tls, SASL: s.opts.sasl,
			User: s.opts.digestUser(), Password: s.opts.password, Guard: s.guard, Group: &s.background,
		})
	}
	ctx, cancel := context.WithCancel(s.ctx)
	c := &sideConn{slot: slot, close: cancel, dialed: make(chan struct{}), inboxes: map[*eventInbox]struct{}{}}
	if !s.background.Go(func() {
		c.conn, c.dialErr = slot.dialer.Dial(ctx, c.dispatch)
		close(c.dialed)
	}) {
		c.dialErr = driver.ErrClosed
		close(c.dialed)
	}
	return c
}

func (slot *sideSlot) inUse() bool {
	slot.mu.Lock()
	defer slot.mu.Unlock()
	return slot.current != nil
}

func (c *sideConn) broken() bool {
	select {
	case <-c.dialed:
		return c.dialErr != nil || c.conn.Err() != nil
	default:
		return false
	}
}

// release undoes acquire. The last user closes the connection.
func (c *sideConn) release() {
	c.slot.mu.Lock()
	defer c.slot.mu.Unlock()
	c.users--
	if c.users > 0 {
		return
	}
	c.close()
	if c.slot.current == c {
		c.slot.current = nil
	}
}

// subscribe delivers the connection's events to in until the returned function is called.
func (c *sideConn) subscribe(in *eventInbox) (unsubscribe func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.inboxes[in] = struct{}{}
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.inboxes, in)
	}
}

func (c *sideConn) dispatch(kind gozk.EventType, path string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for in := range c.inboxes {
		in.add(nodeEvent{kind, path})
	}
}

// A nodeEvent reports that a node was created, written or deleted.
type nodeEvent struct {
	kind gozk.EventType
	path string
}

// An eventInbox buffers the events for one watcher, so that a slow watcher does not stall the connection.
type eventInbox struct {
	wants func(path string) bool
	wake  chan struct{} // receives when events were added

	mu     sync.Mutex
	events []nodeEvent
	full   bool // events were dropped
}

func (in *eventInbox) add(ev nodeEvent) {
	if !in.wants(ev.path) {
		return
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.full || len(in.events) == maxInboxEvents {
		in.events, in.full = nil, true
	} else {
		in.events = append(in.events, ev)
	}
	notify(in.wake)
}

// take removes and returns the events. It returns errOverflow if any were dropped.
func (in *eventInbox) take() ([]nodeEvent, error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.full {
		return nil, errOverflow
	}
	events := in.events
	in.events = nil
	return events, nil
}
