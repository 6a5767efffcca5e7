package record

import (
	"encoding/binary"
	"errors"
	"math"
	"math/bits"
	"slices"
)

// The blobs of a block are sequences of varints and length-prefixed byte strings. Processes of different releases share
// them, so a different format needs different tables.
//
//	summary    for each group: the group, then as one string: the five counts of a tally, its two histograms,
//	           its hours and its objects
//	details    the number of groups and each group; then for each run of holds with the same object and group:
//	           the length of the prefix that the name shares with the previous one, the rest of the name,
//	           the object, the group's index, the first since, and as one string: the holds. The object and since
//	           are differences from the previous run. For the first group, see rollup_owners.go.
//	hold       since as a difference from the previous hold, the ending and a bit for each nullable column
//	           that is set, and those columns
//	histogram  the sum as the bits of a float64, the maximum, and the counts by bucket
//	counts     the number of entries; then for each: the key as a difference from the previous one, and the count

var errCorruptRollup = errors.New("a rollup is corrupt; drop the trigger lockctl_log_insert, and a recording console will rebuild the rollups")

// A namedInterval is a hold with the attributes that queries filter by.
type namedInterval struct {
	interval
	name  string
	group group
}

type encoder []byte

func (e *encoder) uint(n int64) { *e = binary.AppendUvarint(*e, uint64(n)) }

func (e *encoder) int(n int64) { *e = binary.AppendVarint(*e, n) }

func (e *encoder) bytes(b []byte) {
	e.uint(int64(len(b)))
	*e = append(*e, b...)
}

func (e *encoder) group(g group) {
	e.uint(g.backend)
	e.bytes([]byte(g.kind))
	e.bytes([]byte(g.login))
}

// counts encodes how often each key occurs. It sorts keys.
func (e *encoder) counts(keys []int64) {
	slices.Sort(keys)
	var entries []keyCount
	for i, key := range keys {
		if i == 0 || key != keys[i-1] {
			entries = append(entries, keyCount{key: key})
		}
		entries[len(entries)-1].n++
	}
	e.uint(int64(len(entries)))
	var previous int64
	for _, entry := range entries {
		e.uint(entry.key - previous)
		e.uint(entry.n)
		previous = entry.key
	}
}

func (e *encoder) counter(c *counter) {
	var keys []int64
	c.each(func(key, n int64) {
		for range n {
			keys = append(keys, key)
		}
	})
	e.counts(keys)
}

// histogram encodes a histogram that still has its samples, as those of a block do.
func (e *encoder) histogram(h *histogram) {
	e.uint(int64(math.Float64bits(h.total)))
	e.uint(h.longest)
	buckets := make([]int64, len(h.samples))
	for i, sample := range h.samples {
		buckets[i] = int64(bucketOf(sample))
	}
	e.counts(buckets)
}

// A decoder reads what an encoder wrote. After an error, it is empty and returns zeros.
type decoder struct {
	data   []byte
	offset int // advancing data instead would need a write barrier for each number
	failed bool
}

func (d *decoder) fail() { d.offset, d.failed = len(d.data), true }

func (d *decoder) remaining() int { return len(d.data) - d.offset }

func (d *decoder) more() bool { return d.remaining() > 0 }

func (d *decoder) err() error {
	if d.failed {
		return errCorruptRollup
	}
	return nil
}

// uint reads a varint. Queries decode tens of millions of them, with unpredictable lengths, so it avoids a branch per byte.
func (d *decoder) uint() int64 {
	data := d.data[d.offset:]
	if cap(data) >= 8 {
		word := binary.LittleEndian.Uint64(data[:8])
		last := ^word & 0x8080808080808080 // a bit for each byte that can end the number
		if size := bits.TrailingZeros64(last)/8 + 1; last != 0 && size <= len(data) {
			d.offset += size
			word &= last ^ (last - 1)
			word = word&0x007f007f007f007f | word&0x7f007f007f007f00>>1
			word = word&0x00003fff00003fff | word&0x3fff00003fff0000>>2
			return int64(word&0x000000000fffffff | word&0x0fffffff00000000>>4)
		}
	}
	n, size := binary.Uvarint(data)
	if size <= 0 {
		d.fail()
		return 0
	}
	d.offset += size
	return int64(n)
}

func (d *decoder) int() int64 { return unzigzag(d.uint()) }

// unzigzag converts an unsigned varint to the signed number that it encodes.
func unzigzag(n int64) int64 { return int64(uint64(n)>>1) ^ -(n & 1) }

// upTo reads a number from 0 to limit.
func (d *decoder) upTo(limit int) int {
	n := d.uint()
	if n < 0 || n > int64(limit) {
		d.fail()
		return 0
	}
	return int(n)
}

func (d *decoder) bytes() []byte {
	size := d.upTo(d.remaining())
	if size > d.remaining() {
		d.fail()
		return nil
	}
	d.offset += size
	return d.data[d.offset-size : d.offset]
}

func (d *decoder) group() group { return group{d.uint(), string(d.bytes()), string(d.bytes())} }

func (d *decoder) counts(add func(key, n int64)) {
	var key int64
	for range d.upTo(d.remaining()) {
		key += d.uint()
		add(key, d.uint())
	}
}

// histogram merges an encoded histogram into h.
func (d *decoder) histogram(h *histogram) {
	h.total += math.Float64frombits(uint64(d.uint()))
	h.longest = max(h.longest, d.uint())
	d.counts(func(bucket, n int64) {
		if bucket < 0 || bucket >= bucketCount {
			d.fail()
			return
		}
		h.useBuckets()
		h.buckets[bucket] += n
		h.count += n
	})
}

// encodeBlock encodes holds that are sorted by name, object and login. There must be fewer than maxSamples.
func encodeBlock(holds []namedInterval) (b block, summary, details []byte) {
	b = block{int64(len(holds)), math.MaxInt64, math.MinInt64, blob(holds[0].name), blob(holds[len(holds)-1].name)}
	var groups []group
	var tallies []*tally
	indexes := map[group]int{}
	for i := range holds {
		h := &holds[i]
		b.firstEnd, b.lastEnd = min(b.firstEnd, h.end()), max(b.lastEnd, h.end())
		index, ok := indexes[h.group]
		if !ok {
			index = len(groups)
			indexes[h.group], groups, tallies = index, append(groups, h.group), append(tallies, &tally{})
		}
		tallies[index].add(&h.interval)
	}
	var s, d encoder
	runs, owners := encodeRuns(holds, indexes)
	d.uint(int64(1 + len(groups)))
	d.group(group{kind: ownersKind, login: string(owners)})
	for i, g := range groups {
		s.group(g)
		s.bytes(encodeTally(tallies[i]))
		d.group(g)
	}
	return b, s, append(d, runs...)
}

func encodeTally(t *tally) []byte {
	var e encoder
	for _, n := range []int64{t.holds, t.gaveUp, t.broken, t.expired, t.unknown} {
		e.uint(n)
	}
	e.histogram(&t.waits)
	e.histogram(&t.held)
	e.counter(&t.hours)
	e.counter(&t.objects)
	return e
}

// addSummary adds the groups of a summary that match. It reports whether there were any.
func (t *tally) addSummary(summary []byte, m *matcher) (matched bool, err error) {
	groups := decoder{data: summary}
	for groups.more() {
		g, d := groups.group(), decoder{data: groups.bytes()}
		if !m.group(g) {
			continue
		}
		matched = true
		for _, n := range []*int64{&t.holds, &t.gaveUp, &t.broken, &t.expired, &t.unknown} {
			*n += d.uint()
		}
		d.histogram(&t.waits)
		d.histogram(&t.held)
		d.counts(t.hours.add)
		d.counts(t.objects.add)
		if d.failed {
			groups.fail()
		}
	}
	return matched, groups.err()
}

// nullableColumns is the number of bits that an encoded hold uses to mark its columns as set.
const nullableColumns = 4

func encodeRuns(holds []namedInterval, groups map[group]int) (e, owners encoder) {
	var previous namedInterval
	var run, runOwners encoder
	for len(holds) > 0 {
		first := holds[0]
		shared := 0
		for shared < min(len(first.name), len(previous.name)) && first.name[shared] == previous.name[shared] {
			shared++
		}
		e.uint(int64(shared))
		e.bytes([]byte(first.name[shared:]))
		e.int(first.object - previous.object)
		e.uint(int64(1 + groups[first.group]))
		// A run starts from the first hold of the previous run, so that a reader can skip the rest of that run.
		e.int(first.since - previous.since)
		since, owner := first.since, int64(0)
		for run, runOwners = run[:0], runOwners[:0]; len(holds) > 0 && holds[0].object == first.object && holds[0].group == first.group; holds = holds[1:] {
			run.interval(&holds[0].interval, since)
			runOwners.int(holds[0].owner - owner)
			since, owner = holds[0].since, holds[0].owner
		}
		e.bytes(run)
		owners.bytes(runOwners)
		previous = first
	}
	return e, owners
}

func (e *encoder) interval(s *interval, previous int64) {
	e.uint(s.since - previous)
	flags := s.ending << nullableColumns
	columns := [nullableColumns]int64{s.granted, s.grantedGap, s.ended, s.endedGap}
	for bit, column := range columns {
		if column != null {
			flags |= 1 << bit
		}
	}
	e.uint(flags)
	for _, column := range columns {
		if column != null {
			e.int(column)
		}
	}
}

// interval replaces s with the next hold of its run.
func (d *decoder) interval(s *interval) {
	s.since += d.uint()
	flags := d.uint()
	s.ending = flags >> nullableColumns
	if flags&(1<<nullableColumns-1) == 1|4 { // most holds have ended, with exact times
		s.granted, s.grantedGap, s.ended, s.endedGap = unzigzag(d.uint()), null, unzigzag(d.uint()), null
		return
	}
	s.granted, s.grantedGap, s.ended, s.endedGap = d.nullable(flags&1), d.nullable(flags&2), d.nullable(flags&4), d.nullable(flags&8)
}

func (d *decoder) nullable(flag int64) int64 {
	if flag == 0 {
		return null
	}
	return d.int()
}

// A run reads the holds in a block that have the same object and group.
type run struct {
	name   []byte
	group  *group
	hold   interval // its object is set before the first call to next
	holds  decoder
	owners decoder // empty unless the caller needs them
}

// next advances to the next hold, and reports whether there is one.
func (r *run) next() bool {
	if !r.holds.more() {
		return false
	}
	r.holds.interval(&r.hold)
	if r.owners.more() {
		r.hold.owner += r.owners.int()
	}
	return !r.holds.failed
}

// eachRun calls read for each run in a block's details whose group matches. The run is valid only during the call.
func eachRun(details []byte, match func(group) bool, needsOwners bool, read func(*run) error) error {
	d := decoder{data: details}
	groups := make([]*group, d.upTo(len(details))) // nil unless the group matches
	data, hasOwners := d.owners()
	owners := decoder{data: data}
	for i := range groups {
		if i == 0 && hasOwners {
			continue
		}
		if g := d.group(); match(g) {
			groups[i] = &g
		}
	}
	var r run
	var object, since int64
	for d.more() {
		r.name = append(r.name[:d.upTo(len(r.name))], d.bytes()...)
		object += d.int()
		index := d.upTo(len(groups) - 1)
		since += d.int()
		r.holds = decoder{data: d.bytes()}
		if needsOwners {
			r.owners, r.hold.owner = decoder{data: owners.bytes()}, 0
		}
		if d.failed || groups[index] == nil {
			continue
		}
		r.group, r.hold.object, r.hold.since = groups[index], object, since
		if err := read(&r); err != nil {
			return err
		}
		if r.holds.failed || r.owners.failed || owners.failed {
			d.fail()
		}
	}
	return d.err()
}

// addDetails adds the holds of a block that match, except those whose since is in changed.
func (t *tally) addDetails(details []byte, m *matcher, changed *timeSet) error {
	return eachRun(details, m.group, false, func(r *run) error {
		for matches := m.name(r.name); matches && r.next(); {
			if m.interval(&r.hold) && !changed.has(r.hold.since) {
				t.add(&r.hold)
			}
		}
		return nil
	})
}
