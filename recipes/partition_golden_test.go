package recipes

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
)

// TestAssignmentMatchesReleasedVersions compares digests of assignments with those that v0.0.3 computes. Never update
// the digests: members of all versions must agree on the assignment.
func TestAssignmentMatchesReleasedVersions(t *testing.T) {
	t.Parallel()
	type digests struct{ even, rendezvous, keys string }
	for shards, want := range map[int]digests{
		1:    {"205c9d0105029f2f", "357f9dfb6392debf", "8fb5c74d6de9e7d0"},
		7:    {"cd53b551689f0c67", "509f7e30ac97e37a", "4e6b86a2cff36e79"},
		64:   {"e9e0df6ccbd60156", "cf2c44b45a169bed", "916fc14ddca3711e"},
		4096: {"b0d999799685a70c", "80ab2951148c4e7b", "6fe917629d0db2cb"},
	} {
		p := &Partition{name: "ingest/ü", shards: shards}
		var keys []int
		for i := range 100 {
			keys = append(keys, p.ShardOf(fmt.Sprint("customer/", i)))
		}
		got := digests{shortDigest(assignDuringChurn(p, true)), shortDigest(assignDuringChurn(p, false)), shortDigest(keys)}
		assert.Equal(t, want, got, "%d shards", shards)
	}
}

func shortDigest(v any) string { return fmt.Sprintf("%.8x", sha256.Sum256(fmt.Append(nil, v))) }

// assignDuringChurn returns the owners of the shards after each step of a fixed history, in which members join, leave
// and rejoin.
func assignDuringChurn(p *Partition, evenly bool) (history [][]int) {
	weights := map[rune]int{'a': 1, 'b': 1, 'c': 3, 'd': 2, 'e': 0, 'f': 100}
	var members []memberMeta
	for _, toggled := range "abcdbbeaafcfcdd" {
		var departed memberMeta
		if i := slices.IndexFunc(members, func(m memberMeta) bool { return m.Member == string(toggled) }); i >= 0 {
			departed = members[i]
			members = slices.Delete(members, i, i+1)
		} else {
			members = append(members, memberMeta{Member: string(toggled), Weight: weights[toggled]})
		}
		names := map[string]int{}
		for i, m := range members {
			names[m.Member] = i
		}
		owners := p.assignShards(members, names, evenly)
		history = append(history, owners)

		for i := range members {
			members[i].Has, members[i].Had = nil, map[string][]int{}
		}
		for shard, owner := range owners {
			members[owner].Has = append(members[owner].Has, shard)
		}
		for _, shard := range departed.Has {
			had := members[owners[shard]].Had
			had[departed.Member] = append(had[departed.Member], shard)
		}
	}
	return history
}
