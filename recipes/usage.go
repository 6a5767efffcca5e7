package recipes

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A queue and a Once store what shows their usage. A limit that belongs to a process has no such place. While a process is near
// one, it is a member of a group below usageGroups instead, which ends with its session.

const (
	usageGroups   = "lockctl/nearly-full/"
	usageInterval = 5 * time.Second
	// producerWindow is how long before the newest item another item still shows the limit of a running producer.
	producerWindow = 10 * time.Minute
)

// A Usage is how much of a size limit is in use. Other processes wrote its contents; treat them as untrusted.
type Usage struct {
	Used  int    `json:"used"`
	Limit int    `json:"limit"`
	Unit  string `json:"unit"` // what is counted, such as "items"
	// Process is set if the limit belongs to one process.
	Process Owner `json:"-"`
}

// NearlyFull reports whether at least 90% of a known limit is in use.
func (u Usage) NearlyFull() bool { return u.Limit > 0 && u.Used >= nearLimit(u.Limit) }

// Ratio returns the used fraction of the limit, or 0 if that is unknown.
func (u Usage) Ratio() float64 {
	if u.Limit <= 0 {
		return 0
	}
	return float64(u.Used) / float64(u.Limit)
}

// String returns a description such as "90 of 100 items".
func (u Usage) String() string { return fmt.Sprintf("%d of %d %s", u.Used, u.Limit, u.Unit) }

// Usage returns how full a queue or a [Once] is. For a group of [Client.ReportUsage], it describes the fullest member. ok is false
// if the object has no such limit, or its usage is unknown.
func (o Object) Usage() (u Usage, ok bool) {
	switch s := o.State.(type) {
	case OnceState:
		return Usage{Used: s.Results, Limit: s.MaxKeys, Unit: "results"}, s.Results > 0 && s.MaxKeys > 0
	case QueueState:
		u = Usage{Used: s.Total(), Limit: s.maxItems(), Unit: "items"}
	}
	if o.Kind == KindGroup && strings.HasPrefix(o.Name, usageGroups) {
		for _, e := range o.Entries {
			if member := (Usage{Process: e.Owner}); json.Unmarshal(e.Published, &member) == nil && member.Ratio() > u.Ratio() {
				u = member
			}
		}
	}
	return u, u.Limit > 0
}

// maxItems returns the lowest limit of the latest producers, or 0 if it is unknown.
func (s QueueState) maxItems() (limit int) {
	var newest time.Time
	for _, item := range s.Items {
		if item.maxItems > 0 && item.At.After(newest) {
			newest = item.At
		}
	}
	for _, item := range s.Items {
		if item.maxItems > 0 && newest.Sub(item.At) < producerWindow && (limit == 0 || item.maxItems < limit) {
			limit = item.maxItems
		}
	}
	return limit
}

// ReportUsage makes it visible that this process is near one of its limits. It warns, and is a member of the group
// "lockctl/nearly-full/NAME" until the result of usage is no longer [Usage.NearlyFull], ctx is done, or the client is closed.
// It blocks until then, and is intended for recipes in other packages.
func (c *Client) ReportUsage(ctx context.Context, name string, usage func() Usage) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.ctx, cancel)()
	c.warnNearlyFull(ctx, name, usage())
	var member *Membership
	var reported Usage
	for warned := false; ctx.Err() == nil; _ = retry.Sleep(ctx, usageInterval) {
		u := usage()
		if !u.NearlyFull() {
			break
		}
		var err error
		if member == nil || member.Context().Err() != nil {
			member, err = c.joinUsageGroup(ctx, name, u)
		} else if u != reported {
			err = member.Update(ctx, u)
		}
		if err == nil {
			reported = u
		} else if !warned && ctx.Err() == nil {
			warned = true
			c.warn(ctx, slog.LevelWarn, "cannot report that a limit is near", err)
		}
	}
	if member != nil {
		member.hold.unlockAsync()
	}
}

func (c *Client) warnNearlyFull(ctx context.Context, name string, u Usage) {
	c.warn(ctx, slog.LevelWarn, "process is near a limit", fmt.Errorf("%s: this process uses %v, and refuses more at the limit", name, u))
}

func (c *Client) joinUsageGroup(ctx context.Context, name string, u Usage) (*Membership, error) {
	group, err := c.Group(usageGroups + name)
	if err != nil {
		return nil, err
	}
	return group.Join(ctx, u)
}

// usageLocked returns the session's usage of its tightest limit. The caller must hold s.mu.
func (s *session) usageLocked() Usage {
	u := Usage{Used: s.entryCount, Limit: maxSessionEntries, Unit: "holds and waits"}
	other := Usage{Unit: u.Unit}
	if b := s.client.bridge; b != nil {
		other.Used, other.Limit = s.lockCount, b.maxEntries
	} else if s.queues != nil && s.queues.budget != nil {
		other.Used, other.Limit = s.queues.budget.Budget()
		other.Unit = "bytes of paths"
	}
	if other.Ratio() > u.Ratio() {
		return other
	}
	return u
}

// reportUsageLocked starts to report the session's usage if it is nearly full. The caller must hold s.mu.
func (s *session) reportUsageLocked() {
	if s.reportsUsage || !s.usageLocked().NearlyFull() {
		return
	}
	s.reportsUsage = s.client.spawn(func() { // exits with the session
		s.client.ReportUsage(s.ctx, strings.TrimPrefix(driver.NearlyFullSessions, usageGroups), func() Usage {
			s.mu.Lock()
			defer s.mu.Unlock()
			return s.usageLocked()
		})
		_ = retry.Sleep(s.ctx, usageInterval) // limits the warnings
		s.mu.Lock()
		defer s.mu.Unlock()
		s.reportsUsage = false
		if s.ctx.Err() == nil {
			s.reportUsageLocked()
		}
	})
}
