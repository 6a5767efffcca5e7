// Package assign maps keys to shards, and shards to the members of a partition.
//
// A partition has no coordinator, so all of its processes must compute the same results, whatever their version. The
// results must therefore never change. The arithmetic uses only integers and fixed hash functions, because
// floating-point results and seeded hashes can differ between processes.
package assign

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/lockctl/lockctl/recipes/internal/splitmix"
)

const (
	// NoOwner is the owner index of an unowned shard.
	NoOwner = -1
	// MaxWeight is the largest weight of a member.
	MaxWeight = 100
)

// A Candidate is a member that shards can be assigned to.
type Candidate struct {
	seed   uint64
	weight int
}

// NewCandidate returns the candidate for a member. Neither name can contain a zero byte, so distinct pairs have
// distinct inputs. Including the partition's name gives a member different shards in each partition.
func NewCandidate(partition, member string, weight int) Candidate {
	sum := sha256.Sum256([]byte(partition + "\x00" + member))
	return Candidate{seed: binary.BigEndian.Uint64(sum[:8]), weight: weight}
}

// hash returns the member's nth hash for a shard.
func (c Candidate) hash(shard, n int) uint64 {
	return splitmix.Hash(c.seed ^ splitmix.Hash(uint64(shard)<<32|uint64(n)))
}

// ShardOf returns the shard that a key belongs to.
func ShardOf(key string, shards int) int {
	sum := sha256.Sum256([]byte(key))
	return int(binary.BigEndian.Uint64(sum[:8]) % uint64(shards))
}
