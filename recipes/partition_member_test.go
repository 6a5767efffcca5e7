package recipes

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/internal/assign"
)

// parseMembers returns the members that spec lists in join order, followed by an entry of another program. Each
// word has the form "a:8": a name and a shard count. A leading "-" marks a member that is leaving. The tests use
// "me" for the member under test.
func parseMembers(t *testing.T, spec string) []Member {
	t.Helper()
	var members []Member
	for _, word := range strings.Fields(spec) {
		id, shards, _ := strings.Cut(word, ":")
		n := memberMeta{Member: strings.TrimPrefix(id, "-"), Weight: 1, Leaving: id[0] == '-'}
		require.NoError(t, json.Unmarshal([]byte(shards), &n.Shards))
		meta, err := json.Marshal(n)
		require.NoError(t, err)
		members = append(members, Member{ID: id, Meta: meta})
	}
	return append(members, Member{ID: "foreign", Meta: json.RawMessage(`"x"`)})
}

// newTestMember returns a member of a partition with 8 shards, whose membership has the given ID.
func newTestMember(id string) *partitionMember {
	m := newPartitionMember(&Partition{name: "p", shards: 8})
	m.membership = &Membership{&Hold{entry: &queueEntry{session: &session{}, stored: driver.Entry{ID: id}}}}
	return m
}

// TestMembersAgreeOnShardCount shows a member with 8 shards a sequence of member lists.
func TestMembersAgreeOnShardCount(t *testing.T) {
	const (
		waits   = "waits"   // requests no shards yet
		agrees  = "agrees"  // requests shards
		refused = "refused" // fails with ErrConflict
		missing = "missing" // checks whether its membership was lost
	)
	type step struct{ line, want string }
	for name, steps := range map[string][]step{
		"alone":                   {{"", waits}, {"me:8", agrees}, {"", missing}, {"me:8", agrees}},
		"own entry not seen yet":  {{"a:16", waits}, {"a:8", waits}, {"a:8 me:8", agrees}},
		"behind others":           {{"a:8 b:8 me:8", agrees}},
		"behind another count":    {{"a:16 me:8", refused}},
		"behind a leaving member": {{"-a:16 me:8", refused}},
		"ahead of another count":  {{"me:8 a:16", agrees}, {"me:8 a:16 b:16", agrees}},
		// b is about to be rejected, unless a leaves before b notices.
		"mismatched member leaves":        {{"a:8 b:16 me:8", waits}, {"a:8 me:8", agrees}},
		"mismatched member becomes first": {{"a:8 b:16 me:8", waits}, {"b:16 me:8", refused}},
		"agreement persists":              {{"a:8 me:8 b:16", agrees}, {"me:8 b:16", agrees}},
	} {
		t.Run(name, func(t *testing.T) {
			m := newTestMember("me")
			for _, s := range steps {
				err := m.observe(parseMembers(t, s.line))
				if s.want == refused {
					require.ErrorIs(t, err, ErrConflict, s.line)
					continue
				}
				require.NoError(t, err, s.line)
				require.Equal(t, s.want == missing, m.missing, s.line)
				require.Equal(t, s.want != waits, m.agreed, s.line)
			}
		})
	}
}

// TestDuplicateMemberStandsBy checks that the first of two members with the same name gets the shards, regardless
// of weight, unless it is leaving.
func TestDuplicateMemberStandsBy(t *testing.T) {
	m := newPartitionMember(&Partition{name: "p", shards: 64})
	owned := func(present []memberMeta) int {
		m.reassign(present, 1)
		n := 0
		for _, mine := range m.mine {
			if mine {
				n++
			}
		}
		return n
	}
	first, second := memberMeta{Member: "a", Weight: 1}, memberMeta{Member: "a", Weight: 9}
	require.Zero(t, owned([]memberMeta{first, second}))
	require.True(t, m.hasPeers)
	first.Leaving = true
	require.Equal(t, 64, owned([]memberMeta{first, second}))
	require.False(t, m.hasPeers)
	second.Leaving = true
	owned([]memberMeta{first, second}) // must not panic when all members are leaving
}

// TestOldMemberForcesRendezvous checks that all members use rendezvous hashing until the member that lacks even
// assignment starts to leave.
func TestOldMemberForcesRendezvous(t *testing.T) {
	const shards = 10
	m := newPartitionMember(&Partition{name: "jobs", shards: shards})
	var present []memberMeta
	for i := range shards {
		present = append(present, memberMeta{Member: fmt.Sprintf("host-%d", i), Weight: 1, Even: i != 3})
	}
	m.reassign(present, 0)
	var candidates []assign.Candidate
	for _, n := range present {
		candidates = append(candidates, assign.NewCandidate("jobs", n.Member, n.Weight))
	}
	for shard, owner := range assign.Rendezvous(shards, candidates) {
		require.Equal(t, present[owner].Member, m.owners[shard])
	}
	present[3].Leaving = true
	m.reassign(present, 0)
	owners := slices.Sorted(slices.Values(m.owners))
	require.Len(t, slices.Compact(owners), shards-1, "every remaining member should own a shard")
}

// TestAssignmentConverges adds and removes members at random, while they observe each other and publish their
// shards with delays. Once the membership is stable, all members must agree within a few rounds and stop
// publishing.
func TestAssignmentConverges(t *testing.T) {
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	rnd := rand.New(rand.NewPCG(seed, 0))
	for range 50 {
		p := &Partition{name: "jobs", shards: 1 + rnd.IntN(60)}
		var members []*partitionMember
		var entries []memberMeta // what each member has published
		now := time.Now()
		publish := func(i int) (changed bool) {
			m := members[i]
			now = now.Add(time.Millisecond)
			m.publishShards(now)
			select {
			case entries[i] = <-m.updates:
				return true
			default:
				return false
			}
		}
		for range 200 {
			switch i := rnd.IntN(len(members) + 1); {
			case i == len(members) || rnd.IntN(20) == 0:
				m := newPartitionMember(p)
				m.meta.Member, m.meta.Weight = fmt.Sprint(rnd.IntN(20)), 1+rnd.IntN(2)
				members, entries = append(members, m), append(entries, m.meta)
			case rnd.IntN(10) == 0:
				members, entries = slices.Delete(members, i, i+1), slices.Delete(entries, i, i+1)
			case rnd.IntN(2) == 0:
				members[i].reassign(entries, i)
			default:
				publish(i)
			}
		}
		rounds := 0
		for changed := true; changed; rounds++ {
			changed = false
			for _, i := range rnd.Perm(len(members)) {
				members[i].reassign(entries, i)
				changed = publish(i) || changed
			}
		}
		require.LessOrEqual(t, rounds, 5)
		for _, m := range members {
			require.Equal(t, members[0].owners, m.owners)
		}
	}
}
