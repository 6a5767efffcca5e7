package recipes

import (
	"bytes"
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestInvalidMemberMetaIsIgnored includes an absurd weight. The valid member does not support even assignment, so
// rendezvous hashing would compute that many hashes per shard if the weight were accepted.
func TestInvalidMemberMetaIsIgnored(t *testing.T) {
	for _, meta := range []string{
		`{"member":"x","shards":8,"weight":2000000000}`, `{"member":"x","shards":1000000000}`, `{"member":"x","shards":-8}`,
		`{"member":"x","shards":8,"has":[7,7]}`, `{"member":"x","shards":8,"has":[8]}`, `{"member":"x","shards":8,"had":{"a":[-1]}}`,
		`{"member":"","shards":8}`, `{"shards":8}`, `7`,
	} {
		m := newTestMember("me")
		members := append([]Member{{ID: "other", Meta: json.RawMessage(meta)}}, parseMembers(t, "me:8")...)
		require.NoError(t, m.observe(members), meta)
		require.True(t, m.agreed, meta)
		for shard := range m.mine {
			require.True(t, m.mine[shard], meta)
		}
	}
}

// FuzzPartition publishes arbitrary metadata, one member per line. All members must promptly compute the same
// assignment.
func FuzzPartition(f *testing.F) {
	f.Add([]byte(`{"member":"a","shards":8,"weight":1,"even":true,"has":[0,1,2],"had":{"b":[1]}}
{"member":"b","shards":8,"weight":100,"even":true}
{"member":"c","shards":8,"weight":1,"leaving":true}`))
	f.Add([]byte(`{"member":"a","shards":8,"weight":2000000000}
{"member":"b","shards":8,"weight":3,"has":[9,-1]}`))
	f.Fuzz(func(t *testing.T, lines []byte) {
		var members []Member
		for i, line := range bytes.SplitN(lines, []byte("\n"), 20) {
			members = append(members, Member{ID: string(rune('a' + i)), Meta: line})
		}
		var owners []string
		for _, me := range members {
			n, ok := decodeMemberMeta(me.Meta)
			if !ok || n.Shards != 8 {
				continue
			}
			again, err := json.Marshal(n)
			require.NoError(t, err)
			reread, ok := decodeMemberMeta(again)
			require.True(t, ok)
			require.Equal(t, n.Shards, reread.Shards)
			m := newTestMember(me.ID)
			if m.observe(members) != nil || !m.agreed {
				continue
			}
			if owners == nil {
				owners = m.owners
			}
			require.Equal(t, owners, m.owners)
		}
	})
}
