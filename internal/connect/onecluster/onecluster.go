// Package onecluster keeps a client from using the servers of more than one cluster, which would grant the same lock twice.
//
// A driver compares the servers of its URL while it dials, and refuses a mismatch. A server that does not answer in time
// stays unverified, and is compared before its first use. Each later session repeats the comparison, because an address
// can pass to another cluster.
package onecluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// A Survey compares servers once. Its methods must be safe for concurrent use, and return soon after ctx is done.
type Survey interface {
	// Anchor selects the server with which Matches compares the others. It returns the cluster's ID, or "" if the store has none.
	Anchor(ctx context.Context, server string) (id string, err error)
	// Matches reports whether server belongs to the anchor's cluster. An error means that the answer is unknown.
	Matches(ctx context.Context, server string) (bool, error)
	// Alive reports whether server has sent anything, so that its answer is worth waiting for.
	Alive(server string) bool
	// Close releases the survey's connections.
	Close()
}

// ErrForeign means that a server does not belong to the cluster that the client uses.
var ErrForeign = errors.New("belongs to another cluster")

// How much longer than the anchor the other servers may take to answer.
const (
	shortWait  = 25 * time.Millisecond  // a majority agrees, so no other cluster can have one, and the rest is silent
	mediumWait = 400 * time.Millisecond // only one of those holds
	longWait   = 2 * time.Second        // neither holds
)

// A Guard records which servers belong to the client's cluster. It is safe for concurrent use. A nil Guard admits every server.
type Guard struct {
	servers []string
	start   func() Survey

	mu      sync.Mutex
	members map[string]bool // false for a foreign server; unverified ones are missing; nil until Check has passed
	id      string
}

// New returns a guard that calls start for each comparison, or nil if there is only one server.
func New(servers []string, start func() Survey) *Guard {
	servers = slices.Compact(slices.Sorted(slices.Values(servers)))
	if len(servers) < 2 {
		return nil
	}
	return &Guard{servers: servers, start: start}
}

// Check makes the cluster of anchor the client's. It returns [recipes.ErrInvalid] if another server belongs to another cluster.
// The caller starts the survey, so that it can overlap with other requests, and closes it.
func (g *Guard) Check(ctx context.Context, survey Survey, anchor string) error {
	start := time.Now()
	id, err := survey.Anchor(ctx, anchor)
	if err != nil {
		return err
	}
	same, other := g.compare(ctx, survey, anchor, time.Since(start))
	if len(other) > 0 {
		return &recipes.InvalidError{Field: "backend URL", Problem: fmt.Sprintf(
			"leads to different clusters (%s and %s), so two clients could hold the same lock: list only the servers of one cluster",
			strings.Join(same, ","), strings.Join(other, ","))}
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	g.record(id, same, nil)
	return nil
}

// Checked reports whether Check has passed. Until then, the guard admits every server.
func (g *Guard) Checked() bool {
	if g == nil {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.members != nil
}

// Admit returns nil if the client may connect to server. It sends no request for a server that is verified.
func (g *Guard) Admit(ctx context.Context, server string) error {
	if member, _ := g.status(server); member {
		return nil
	}
	return g.Verify(ctx, server)
}

// AdmitSession is like Admit, for a connection that resumes a session. It also admits an unverified server, because only the
// session's own cluster accepts the session. Call Trust if the server does.
func (g *Guard) AdmitSession(ctx context.Context, server string) error {
	if _, known := g.status(server); !known {
		return nil
	}
	return g.Admit(ctx, server)
}

// Trust records that server has proved to be a member.
func (g *Guard) Trust(server string) {
	if g.Checked() {
		g.record("", []string{server}, nil)
	}
}

// Verify is like Admit, but also compares a server that was verified earlier. It returns [ErrForeign], or why the answer is unknown.
//
// A cluster at a majority of the addresses is always accepted. That lets clients follow a restore, which can change a cluster's ID.
func (g *Guard) Verify(ctx context.Context, server string) error {
	if !g.Checked() {
		return nil
	}
	survey, start := g.start(), time.Now()
	defer survey.Close()
	id, err := survey.Anchor(ctx, server)
	if err != nil {
		return err
	}
	g.mu.Lock()
	known := g.id
	g.mu.Unlock()
	if id != "" && id == known {
		g.Trust(server)
		return nil
	}
	same, other := g.compare(ctx, survey, server, time.Since(start))
	switch {
	case g.isMajority(same), id == "" && g.hasMember(same) && !g.hasMember(other):
		g.record(id, same, other)
		return nil
	case id == "" && !g.hasMember(other):
		return errors.New("cannot be compared with the other servers, which do not respond")
	}
	g.record("", nil, []string{server})
	return ErrForeign
}

// compare returns the servers in the anchor's cluster and those in others. It omits the servers that fail or are late. took is
// the anchor's response time.
func (g *Guard) compare(ctx context.Context, survey Survey, anchor string, took time.Duration) (same, other []string) {
	type answer struct {
		server string
		same   bool
		err    error
	}
	ctx, cancel := context.WithCancel(ctx)
	var asking sync.WaitGroup
	defer asking.Wait()
	defer cancel()
	pending := slices.DeleteFunc(slices.Clone(g.servers), func(s string) bool { return s == anchor })
	answers := make(chan answer, len(pending))
	for _, server := range pending {
		asking.Go(func() {
			same, err := survey.Matches(ctx, server)
			answers <- answer{server, same, err}
		})
	}
	same = []string{anchor}
	start, limit := time.Now(), 2*took+longWait
	if deadline, ok := ctx.Deadline(); ok { // silent servers must not use up the caller's time
		limit = min(limit, time.Until(deadline)/2)
	}
	for len(pending) > 0 && ctx.Err() == nil {
		left := min(limit, 2*took+extraWait(g.isMajority(same), slices.ContainsFunc(pending, survey.Alive))) - time.Since(start)
		if left <= 0 && len(answers) == 0 {
			break
		}
		select {
		case a := <-answers:
			pending = slices.DeleteFunc(pending, func(s string) bool { return s == a.server })
			if a.err == nil && a.same {
				same = append(same, a.server)
			} else if a.err == nil {
				other = append(other, a.server)
			}
		case <-time.After(left): // a server may be alive by now
		case <-ctx.Done():
		}
	}
	slices.Sort(same)
	slices.Sort(other)
	return same, other
}

func extraWait(majority, alive bool) time.Duration {
	switch {
	case majority && !alive:
		return shortWait
	case majority || !alive:
		return mediumWait
	}
	return longWait
}

func (g *Guard) isMajority(servers []string) bool { return 2*len(servers) > len(g.servers) }

func (g *Guard) hasMember(servers []string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.ContainsFunc(servers, func(s string) bool { return g.members[s] })
}

func (g *Guard) status(server string) (member, known bool) {
	if g == nil {
		return false, false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	member, known = g.members[server]
	return member, known
}

// record saves the result of a comparison. id is "" to keep the known one.
func (g *Guard) record(id string, members, foreign []string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.members == nil || id != "" && id != g.id { // earlier results are about another cluster
		g.members, g.id = map[string]bool{}, id
	}
	for _, server := range members {
		g.members[server] = true
	}
	for _, server := range foreign {
		g.members[server] = false
	}
}
