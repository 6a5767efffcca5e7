package zk

import (
	"testing"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/zk/internal/wire"
)

// FuzzNode parses arbitrary queue and entry names. Every accepted name must map back to the same node.
func FuzzNode(f *testing.F) {
	f.Add("job", "_c_0f9a2c1e-7b7e-4a8e-9f44-d2b1c0e5a6f7-lock-0000000042", int64(7), []byte(`{"label":"a"}`))
	f.Add("jobs%2Fdaily", "0f9a2c1e7b7e4a8e__lock__0000000009", int64(0), []byte(nil))
	f.Add("%2E.", "-value-0000000000", int64(-1), []byte{0xff})
	f.Add("%2f", "x-lock--2147483648", int64(0), []byte("null"))
	f.Add("", "x-lock-99999999999999999999", int64(0), []byte(nil))
	s := &store{opts: Options{Root: "/root"}}
	f.Fuzz(func(t *testing.T, element, name string, owner int64, data []byte) {
		for _, space := range []string{driver.SpaceLock, driver.SpaceRegister} {
			queues := queuesOf([]string{element}, space, driver.Scope{Space: space, Prefix: true})
			if len(queues) == 0 {
				continue
			}
			q := queues[0]
			dir, err := s.dir(q)
			require.NoError(t, err)
			require.Equal(t, s.spacePath(space)+"/"+element, dir)
			for _, c := range parseContenders([]string{name, "b-lock-0000000001", "b-value-0000000001"}, q.IsRegister()) {
				entry := entryOf(q, c.name, wire.Node{Data: data, Stat: &gozk.Stat{Czxid: 5, Mzxid: 6, EphemeralOwner: owner}})
				require.Equal(t, q, entry.Queue)
				require.Contains(t, []string{name, "b-lock-0000000001", "b-value-0000000001"}, entry.ID)
				require.Equal(t, owner == 0, entry.Session == "")
				require.Less(t, c.seq, 10_000_000_000)
				require.Greater(t, c.seq, -10_000_000_000)
			}
		}
		if _, entry := parseSequence(name, false); entry {
			_, value := parseSequence(name, true)
			require.False(t, value, "a name can't be both an entry and a register value")
		}
	})
}
