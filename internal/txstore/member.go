package txstore

import (
	"context"
	"sync"

	"github.com/lockctl/lockctl/recipes/driver"
)

// members tracks which of a session's entries have joined a lease. The zero value is ready to use.
//
// Replies can be processed out of order, so only Enter and Join add a membership. Any other reply can only put it in
// doubt, which at worst costs an unnecessary Join.
type members struct {
	mu     sync.Mutex
	byID   map[string]membership
	onLost func(driver.Entry)
}

type membership struct {
	lease    string
	token    uint64
	doubtful bool // a read has found another lease, or none
}

// record records the result of Enter or Join. lease is the ID of the lock's lease.
func (m *members) record(own Row, lease string) {
	if own.Lease == "" {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.byID == nil {
		m.byID = map[string]membership{}
	}
	m.byID[own.ID] = membership{lease: own.Lease, token: own.Token, doubtful: own.Lease != lease}
}

// observe records that a read found an entry's lock to have the given lease.
func (m *members) observe(id, lease string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if member, ok := m.byID[id]; ok && member.lease != lease {
		member.doubtful = true
		m.byID[id] = member
	}
}

func (m *members) forget(id string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.byID, id)
}

// reportLost reports the entries that a renewal found without their lease, unless they have joined another since.
func (m *members) reportLost(rows []Row) {
	for _, row := range rows {
		m.mu.Lock()
		member, ok := m.byID[row.ID]
		lost, onLost := ok && member.lease == row.Lease, m.onLost
		if lost {
			member.doubtful = true
			m.byID[row.ID] = member
		}
		m.mu.Unlock()
		if lost && onLost != nil {
			onLost(driver.Entry{Queue: row.Queue, ID: row.ID})
		}
	}
}

// reportMissing reports an entry that no longer exists. If it is still waiting, its Join fails.
func (m *members) reportMissing(e driver.Entry) {
	m.observe(e.ID, "")
	m.mu.Lock()
	onLost := m.onLost
	m.mu.Unlock()
	if onLost != nil {
		onLost(e)
	}
}

func (s *session) OnLeaseLost(f func(driver.Entry)) {
	s.members.mu.Lock()
	defer s.members.mu.Unlock()
	s.members.onLost = f
}

func (s *session) Joined(own driver.Entry) (driver.Entry, bool) {
	s.members.mu.Lock()
	defer s.members.mu.Unlock()
	member, ok := s.members.byID[own.ID]
	own.Token, own.Pending = member.token, false
	return own, ok && !member.doubtful
}

func (s *session) JoinLease(ctx context.Context, own driver.Entry) (driver.Entry, error) {
	own, row, err := s.store.join(ctx, s.id, own)
	if err == nil {
		s.members.record(row, row.Lease)
	}
	return own, s.check(err)
}

// join adds an entry of the given session to its lock's lease, and returns it with its fencing token.
func (s *Store) join(ctx context.Context, session string, e driver.Entry) (_ driver.Entry, row Row, _ error) {
	if err := s.resend(ctx, func(ctx context.Context) (err error) {
		row, err = s.ops.Join(ctx, session, keyOf(e))
		return err
	}); err != nil {
		return e, row, err
	}
	s.wrote(e.Queue, Added, false)
	e.Token, e.Pending = row.Token, false
	return e, row, nil
}
