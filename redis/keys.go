package redis

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/lockctl/lockctl/internal/checkup/scratch"
	"github.com/lockctl/lockctl/internal/text/lazyregexp"
)

// channelPrefix, followed by a lock's key, is the pub/sub channel for that lock's releases.
const channelPrefix = "lockctl:released:"

// numSlots is the number of hash slots in a Redis Cluster.
const numSlots = 16384

// reservedKey matches the keys that store lock metadata and fencing token counters.
var reservedKey = lazyregexp.New(`^\{[0-9]+\}lockctl:`)

// A layout maps lock names to keys. A lock's key is the prefix followed by the unescaped name, so that other libraries
// can share the lock. Its two auxiliary keys start with a numeric hash tag that places them in the same cluster slot.
// One stores the holder's metadata. The other is the fencing token counter, which all locks in a slot share so that
// unused locks leave nothing behind.
type layout struct{ prefix string }

// slotTags returns, for each slot, the smallest number that hashes to it. The table is computed on first use.
var slotTags = sync.OnceValue(computeSlotTags)

func computeSlotTags() []int32 {
	tags := slices.Repeat([]int32{-1}, numSlots)
	var sums []uint16 // CRC by number; the CRC of n extends that of n/10 by one digit
	for n, missing := int32(0), numSlots; missing > 0; n++ {
		var sum uint16
		if n >= 10 {
			sum = sums[n/10]
		}
		sum = crcStep(sum, '0'+byte(n%10))
		sums = append(sums, sum)
		if s := sum % numSlots; tags[s] < 0 {
			tags[s] = n
			missing--
		}
	}
	return tags
}

// slotTag returns the numeric hash tag, in braces, of the slot of key.
func slotTag(key string) string { return "{" + strconv.Itoa(int(slotTags()[slotOf(key)])) + "}" }

// lockKey returns the key of a lock.
func (l layout) lockKey(name string) string { return l.prefix + name }

// keys returns a lock's key, metadata key and counter key, in that order.
func (l layout) keys(name string) []string {
	key := l.lockKey(name)
	tag := slotTag(key)
	counter := tag + "lockctl:token"
	if scratch.Is(name) { // a counter of its own can be deleted; ACL rules for "{*}lockctl:token" still match it
		counter = tag + "{scratch}lockctl:token"
	}
	return []string{key, tag + "lockctl:note:" + key, counter}
}

// channel returns the pub/sub channel for a lock's releases.
func (l layout) channel(name string) string { return channelPrefix + l.lockKey(name) }

// globEscaper escapes the special characters of a SCAN pattern.
var globEscaper = strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`, `[`, `\[`, `]`, `\]`)

// lockPattern returns a pattern for the keys of all locks whose names start with name.
func (l layout) lockPattern(name string) string { return globEscaper.Replace(l.lockKey(name)) + "*" }

// metadataPattern is like lockPattern, but for metadata keys.
func (l layout) metadataPattern(name string) string {
	return "{[0-9]*}lockctl:note:" + globEscaper.Replace(l.lockKey(name)) + "*"
}

// nameOfLockKey returns the name of the lock with the given key, and reports whether the key can be a lock's.
func (l layout) nameOfLockKey(key string) (string, bool) {
	name, ok := strings.CutPrefix(key, l.prefix)
	return name, ok && name != "" && !reservedKey().MatchString(key)
}

// nameOfMetadataKey is like nameOfLockKey, but for a metadata key.
func (l layout) nameOfMetadataKey(metadataKey string) (string, bool) {
	_, key, _ := strings.Cut(metadataKey, "}lockctl:note:")
	name, ok := l.nameOfLockKey(key)
	return name, ok && l.keys(name)[1] == metadataKey // with any other tag, it is a foreign key in an arbitrary slot
}

// slotOf returns the cluster slot of key. Only the hash tag is hashed if there is one.
func slotOf(key string) uint16 { return crc16(cmp.Or(hashTag(key), key)) % numSlots }

// hashTag returns the text between the first "{" and the next "}", or "".
func hashTag(key string) string {
	_, rest, _ := strings.Cut(key, "{")
	if tag, _, ok := strings.Cut(rest, "}"); ok {
		return tag
	}
	return ""
}

// crc16 computes the checksum, with polynomial 0x1021, that Redis uses to assign slots.
func crc16(text string) uint16 {
	var sum uint16
	for i := range len(text) {
		sum = crcStep(sum, text[i])
	}
	return sum
}

func crcStep(sum uint16, next byte) uint16 {
	x := uint16(byte(sum>>8) ^ next)
	x ^= x >> 4
	return sum<<8 ^ x<<12 ^ x<<5 ^ x
}
