package redis

import (
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestLockKeysShareSlot also checks slotOf against the examples in the Redis documentation.
func TestLockKeysShareSlot(t *testing.T) {
	t.Parallel()
	require.Equal(t, uint16(0x31c3), crc16("123456789"))
	require.Equal(t, slotOf("{user1000}.following"), slotOf("{user1000}.followers"))
	require.Equal(t, crc16("foo{}{bar}")%numSlots, slotOf("foo{}{bar}"))
	require.Equal(t, crc16("{bar")%numSlots, slotOf("foo{{bar}}zap"))
	require.Equal(t, crc16("bar")%numSlots, slotOf("foo{bar}{zap}"))
	l := layout{"p:"}
	for _, name := range []string{"a", "{a}b", "a}b", "}{", "{}a", "{a", "a{b}c{d}", "雪"} {
		keys := l.keys(name)
		require.Equal(t, "p:"+name, keys[0])
		for _, key := range keys[1:] {
			require.Equal(t, slotOf(keys[0]), slotOf(key), key)
			require.True(t, reservedKey().MatchString(key))
		}
	}
}

// TestSlotTagsAreSmallestNumbers pins the tags, because existing stored keys depend on them.
func TestSlotTagsAreSmallestNumbers(t *testing.T) {
	t.Parallel()
	want := slices.Repeat([]int32{-1}, numSlots)
	for n, missing := int32(0), numSlots; missing > 0; n++ {
		if s := crc16(strconv.Itoa(int(n))) % numSlots; want[s] < 0 {
			want[s] = n
			missing--
		}
	}
	require.Equal(t, want, slotTags())
}

func BenchmarkTags(b *testing.B) {
	for b.Loop() {
		computeSlotTags()
	}
}
