package recipes

import (
	"errors"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// This file reports session events to a client's Trace. The methods do nothing on a nil *Trace.

func (t *Trace) opened(c *Client, life driver.Life, start time.Time) {
	if t != nil && t.SessionOpened != nil {
		t.SessionOpened(SessionInfo{Engine: c.Engine(), ID: life.ID(), TTL: life.TTL(), Took: time.Since(start)})
	}
}

func (t *Trace) renewed(s *session, r renewal) {
	if t == nil || t.SessionRenewed == nil || errors.Is(r.err, errReleasing) || r.err != nil && s.ctx.Err() != nil {
		return
	}
	info := SessionInfo{Engine: s.client.Engine(), ID: s.drv.ID(), TTL: r.ttl, Took: time.Since(r.start), Err: mapError(r.err)}
	if r.err != nil {
		info.TTL = s.ttl()
	}
	if lease, ok := s.drv.(*leaseSession); ok {
		info.Lease = lease.current().Name
	}
	t.SessionRenewed(info)
}

func (t *Trace) ttlChanged(engine string, previous, target time.Duration) {
	if t != nil && t.TTLChanged != nil {
		t.TTLChanged(TTLInfo{Engine: engine, Target: target, Previous: previous})
	}
}

// lost reports the end of a session and of all its holds.
func (t *Trace) lost(s *session, entries map[driver.Queue][]*queueEntry, cause *LostError) {
	if t == nil {
		return
	}
	for _, queue := range entries {
		for _, qe := range queue {
			if qe.hold != nil {
				qe.hold.traceEnd()
			}
		}
	}
	if t.SessionEnded == nil || s.queues == nil { // a lease is reported only as a hold
		return
	}
	info := SessionInfo{Engine: s.client.Engine(), ID: s.drv.ID(), TTL: s.ttl()}
	if cause.Reason != LostClosed {
		info.Err = cause
	}
	t.SessionEnded(info)
}
