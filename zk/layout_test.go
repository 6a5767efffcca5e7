package zk

import (
	"fmt"
	"strings"
	"testing"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/zk/internal/wire"
)

func TestParseSequence(t *testing.T) {
	t.Parallel()
	const uuid = "_c_0f9a2c1e-7b7e-4a8e-9f44-d2b1c0e5a6f7"
	for name, want := range map[string]int{
		uuid + "-lock-0000000000":                             0,
		uuid + "-lock-0000000042":                             42,
		uuid + "-lock-2147483647":                             2147483647,
		uuid + "-lock--2147483648":                            -2147483648, // overflow before ZooKeeper 3.6
		uuid + "-lock--1000000000":                            -1000000000,
		uuid + "-lock--999999999":                             -999999999,
		uuid + "-lock--000000001":                             -1,
		"_c_" + strings.Repeat("ab", 16) + "-lock-0000000007": 7,
		"lock-lock-0000000007":                                7,
		strings.Repeat("0f", 16) + "__lock__0000000009":       9,
	} {
		seq, ok := parseSequence(name, false)
		require.True(t, ok, name)
		require.Equal(t, want, seq, name)
	}
	for _, name := range []string{
		"", "not-an-entry", "-lock-", uuid + "-lock-", uuid + "-lock-42", uuid + "-lock-00000000042",
		uuid + "-lock-000000000x", uuid + "-lock---00000001", uuid + "-lock-+000000001", "0000000001",
		uuid + "-lock-000000001", uuid + "-lock--00000001", uuid + "-lock--00000000001",
		uuid + "-lease-0000000001", strings.Repeat("0f", 16) + "__rlock__0000000009", uuid + "-lock-0000000001x",
	} {
		_, ok := parseSequence(name, false)
		require.False(t, ok, name)
	}
}

func TestParseContenders(t *testing.T) {
	t.Parallel()
	queue := parseContenders([]string{"c-lock-0000000010", "foreign", "a-lock-0000000011", "k__lock__0000000009"}, false)
	require.Equal(t, []string{"k__lock__0000000009", "c-lock-0000000010", "a-lock-0000000011"}, contenderNames(queue))
	require.False(t, ambiguous(queue))
	require.Equal(t, 1, indexOf(queue, "c-lock-0000000010"))
	require.Equal(t, -1, indexOf(queue, "foreign"))
}

func contenderNames(queue []contender) []string {
	var all []string
	for _, c := range queue {
		all = append(all, c.name)
	}
	return all
}

func TestAmbiguous(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		numbers []string
		want    bool
	}{
		{nil, false},
		{[]string{"2147483647"}, false}, // a single entry needs no order
		{[]string{"2147483645", "2147483646"}, false},
		{[]string{"2147483646", "2147483647"}, true}, // the counter is full
		{[]string{"0000000001", "0000000001"}, true},
		{[]string{"-2147483648", "2147483646"}, true},
	} {
		var children []string
		for i, number := range tc.numbers {
			children = append(children, fmt.Sprintf("%c-lock-%s", 'a'+i, number))
		}
		require.Equal(t, tc.want, ambiguous(parseContenders(children, false)), "%v", tc.numbers)
	}
}

func TestSessionIDIsUnsigned(t *testing.T) {
	require.Equal(t, "0xfedcba9876543210", formatSessionID(-0x0123456789abcdf0))
}

func TestNewPrefix(t *testing.T) {
	t.Parallel()
	a, b := newPrefix(), newPrefix()
	require.NotEqual(t, a, b)
	require.Regexp(t, `^_c_[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}-lock-$`, a)
}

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
			queues := s.queuesIn(s.spaceFolder(space), []string{element}, driver.Scope{Space: space, Prefix: true})
			if len(queues) == 0 {
				continue
			}
			q := queues[0].Queue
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
