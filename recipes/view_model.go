package recipes

import (
	"cmp"
	"encoding/json"
	"slices"

	"github.com/lockctl/lockctl/internal/text/strictjson"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/internal/mirror"
)

// A model assembles an object from the entries that a listing or a watch reports. Each family selects its model.
type model interface {
	// put adds or updates an entry. part is the name that the locator returned.
	put(e driver.Entry, part string)
	// remove deletes an entry.
	remove(q driver.Queue, part, id string)
	// snapshot returns the current object. Later changes to the model do not affect the result.
	snapshot(name string) Object
	// empty reports whether the model has no parts. Parts arrive and disappear in any order, so a model can be
	// nonempty while its object is gone.
	empty() bool
}

// An entryList mirrors one queue, in order.
type entryList = mirror.List[Entry, entryKeyer]

type entryKeyer struct{}

func (entryKeyer) Key(e Entry) (id string, order uint64) { return e.ID, queueOrder(e.Token, e.plain) }

// readStored decodes a register's entry. On error, value is the zero value.
func readStored[T any](e driver.Entry) (value T, written Written, err error) {
	var env envelope
	written.Version = e.Revision
	if err = json.Unmarshal(e.Value, &env); err == nil {
		written.By, written.At = env.By, strictjson.RepairTime(env.At)
		err = json.Unmarshal(env.Value, &value)
	}
	if err != nil {
		value = *new(T)
	}
	return value, written, err
}

// readState decodes the stored state of a recipe. Malformed state is returned as a RegisterState with the raw
// value.
func readState[T any](e driver.Entry, state func(Written, T) State) State {
	value, written, err := readStored[T](e)
	if err != nil {
		return readRegisterState(e)
	}
	return state(written, value)
}

func readRegisterState(e driver.Entry) State {
	value, written, _ := readStored[json.RawMessage](e)
	return RegisterState{Written: written, Value: compactJSON(value)}
}

// readLatchState returns nil for a marker.
func readLatchState(e driver.Entry) State {
	return readState(e, func(w Written, s latchState) State {
		if s.Removed {
			return nil
		}
		return LatchState{w, s.Total, s.Left}
	})
}

// readBarrierState returns nil for a marker.
func readBarrierState(e driver.Entry) State {
	s, written, _ := readStored[barrierState](e)
	if s.Lifted {
		return nil
	}
	return BarrierState{written}
}

func readJobState(e driver.Entry) State {
	record, written, _ := readStored[json.RawMessage](e)
	return JobState{Written: written, Record: compactJSON(record)}
}

func readLimiterState(e driver.Entry) State {
	record, written, _ := readStored[json.RawMessage](e)
	return LimiterState{Written: written, Record: compactJSON(record)}
}

func readSemaphoreState(e driver.Entry) State {
	return readState(e, func(w Written, limit permitLimit) State { return SemaphoreState{w, int(limit)} })
}

func readOnceState(e driver.Entry) State {
	type key struct {
		Key string `json:"key"`
	}
	return readState(e, func(w Written, results []key) State {
		s := OnceState{Written: w}
		for _, r := range results {
			s.Keys = append(s.Keys, r.Key)
		}
		return s
	})
}

// A valueModel models an object that consists of one register.
type valueModel struct {
	kind Kind
	read func(e driver.Entry) State
	cell mirror.Register[State]
}

func (m *valueModel) put(e driver.Entry, _ string)               { m.cell.Put(e, m.read(e)) }
func (m *valueModel) remove(_ driver.Queue, _ string, id string) { m.cell.Remove(id) }
func (m *valueModel) snapshot(name string) Object {
	return Object{Kind: m.kind, Name: name, State: m.cell.Latest()}
}
func (m *valueModel) empty() bool { return m.cell.Empty() }

// A limiterModel models a rate limiter, which exists as long as its record does.
type limiterModel struct {
	record  mirror.Register[State]
	refused mirror.Register[json.RawMessage]
}

func (m *limiterModel) put(e driver.Entry, _ string) {
	if e.Queue.Space == driver.SpaceRefused {
		refused, _, _ := readStored[json.RawMessage](e)
		m.refused.Put(e, compactJSON(refused))
	} else {
		m.record.Put(e, readLimiterState(e))
	}
}

func (m *limiterModel) remove(q driver.Queue, _ string, id string) {
	if q.Space == driver.SpaceRefused {
		m.refused.Remove(id)
	} else {
		m.record.Remove(id)
	}
}

func (m *limiterModel) snapshot(name string) Object {
	o := Object{Kind: KindLimiter, Name: name, State: m.record.Latest()}
	if s, ok := o.State.(LimiterState); ok {
		s.Refused = m.refused.Latest()
		o.State = s
	}
	return o
}

func (m *limiterModel) empty() bool { return m.record.Empty() && m.refused.Empty() }

// A groupModel models a group. Every entry is a member.
type groupModel struct{ members entryList }

func (m *groupModel) put(e driver.Entry, _ string)               { m.members.Put(internEntry(e)) }
func (m *groupModel) remove(_ driver.Queue, _ string, id string) { m.members.Remove(id) }
func (m *groupModel) snapshot(name string) Object {
	members := m.members.Share()
	return Object{Kind: KindGroup, Name: name, Entries: members, Holding: len(members)}
}
func (m *groupModel) empty() bool { return m.members.Len() == 0 }

// A partitionModel models a partition: its members, and a wait queue for each shard.
type partitionModel struct {
	members entryList
	shards  map[string]*entryList
}

func (m *partitionModel) put(e driver.Entry, part string) {
	entry := internEntry(e)
	if e.Queue.Space == driver.SpacePartition {
		m.members.Put(entry)
		return
	}
	entry.Part = part
	putInto(m.shards, part, entry)
}

func (m *partitionModel) remove(q driver.Queue, part, id string) {
	if q.Space == driver.SpacePartition {
		m.members.Remove(id)
	} else {
		removeFrom(m.shards, part, id)
	}
}

// snapshot lists the members first, then the shard owners, and then the waiters.
func (m *partitionModel) snapshot(name string) Object {
	owners, waiting := firstOfEach(m.shards)
	slices.SortFunc(owners, func(a, b Entry) int {
		return cmp.Or(cmp.Compare(len(a.Part), len(b.Part)), cmp.Compare(a.Part, b.Part)) // numeric order
	})
	o := Object{Kind: KindPartition, Name: name, Entries: slices.Concat(m.members.Entries(), owners, waiting)}
	o.Holding = len(o.Entries) - len(waiting)
	return o
}

func (m *partitionModel) empty() bool { return m.members.Len() == 0 && len(m.shards) == 0 }

// firstOfEach returns the first entry of each queue and all remaining entries, both sorted by fencing token.
func firstOfEach(queues map[string]*entryList) (first, waiting []Entry) {
	for _, q := range queues {
		first = append(first, q.Entries()[0])
		waiting = append(waiting, q.Entries()[1:]...)
	}
	slices.SortFunc(first, byToken)
	slices.SortFunc(waiting, byToken)
	return first, waiting
}

// A roundModel models a double barrier.
type roundModel struct {
	queue  entryList
	rounds mirror.Register[*storedRounds]
}

type storedRounds struct {
	members, quit map[string]bool // sets, because a round can have many members
	state         State
}

func readRounds(e driver.Entry) *storedRounds {
	r, _, _ := readStored[rounds](e)
	return &storedRounds{setOf(r.Members), setOf(r.Quit), readState(e, func(w Written, r rounds) State {
		return DoubleBarrierState{w, r.Count, r.Number}
	})}
}

func (m *roundModel) put(e driver.Entry, _ string) {
	if e.Queue.Space == driver.SpaceRound {
		m.rounds.Put(e, readRounds(e))
	} else {
		m.queue.Put(internEntry(e))
	}
}

func (m *roundModel) remove(q driver.Queue, _ string, id string) {
	if q.Space == driver.SpaceRound {
		m.rounds.Remove(id)
	} else {
		m.queue.Remove(id)
	}
}

// snapshot omits entries that have withdrawn but are not removed yet.
func (m *roundModel) snapshot(name string) Object {
	o := Object{Kind: KindDoubleBarrier, Name: name}
	var round storedRounds
	if s := m.rounds.Latest(); s != nil {
		round, o.State = *s, s.state
	}
	var waiting []Entry
	for _, e := range m.queue.Entries() {
		switch {
		case round.members[e.ID]:
			o.Entries = append(o.Entries, e)
		case !round.quit[e.ID]:
			waiting = append(waiting, e)
		}
	}
	o.Holding = len(o.Entries)
	o.Entries = append(o.Entries, waiting...)
	return o
}

func (m *roundModel) empty() bool { return m.queue.Len() == 0 && m.rounds.Empty() }

// A onceModel models a Once: a wait queue for each key, and the results.
type onceModel struct {
	keys      map[string]*entryList
	results   mirror.Register[State]
	retention mirror.Register[State]
}

func (m *onceModel) put(e driver.Entry, part string) {
	switch e.Queue.Space {
	case driver.SpaceResult:
		m.results.Put(e, readOnceState(e))
	case driver.SpaceRetention:
		m.retention.Put(e, readState(e, func(w Written, s retentionState) State {
			return OnceState{Written: w, Retention: s.Retention, MaxKeys: s.MaxKeys, Results: max(s.Keys, 0), LastFull: strictjson.RepairTime(s.Full)}
		}))
	default:
		entry := internEntry(e)
		entry.Part = part
		putInto(m.keys, part, entry)
	}
}

func (m *onceModel) remove(q driver.Queue, part, id string) {
	switch q.Space {
	case driver.SpaceResult:
		m.results.Remove(id)
	case driver.SpaceRetention:
		m.retention.Remove(id)
	default:
		removeFrom(m.keys, part, id)
	}
}

func (m *onceModel) snapshot(name string) Object {
	running, waiting := firstOfEach(m.keys)
	return Object{
		Kind: KindOnce, Name: name, State: m.state(),
		Entries: slices.Concat(running, waiting), Holding: len(running),
	}
}

// state adds the results that have not been imported yet; see once_import.go.
func (m *onceModel) state() State {
	if m.results.Empty() {
		return m.retention.Latest()
	}
	s, ok := m.results.Latest().(OnceState)
	if !ok {
		return m.results.Latest()
	}
	byAge, _ := m.retention.Latest().(OnceState)
	s.Retention, s.MaxKeys, s.Results, s.LastFull = byAge.Retention, byAge.MaxKeys, byAge.Results, byAge.LastFull
	if byAge.Version > s.Version {
		s.Written = byAge.Written
	}
	return s
}

func (m *onceModel) empty() bool { return len(m.keys) == 0 && m.results.Empty() && m.retention.Empty() }

func byToken(a, b Entry) int { return cmp.Compare(a.Token, b.Token) }

// putInto adds an entry to the queue for part. Together with removeFrom, it keeps empty queues out of the map.
func putInto(queues map[string]*entryList, part string, entry Entry) {
	q := queues[part]
	if q == nil {
		q = &entryList{}
		queues[part] = q
	}
	q.Put(entry)
}

func removeFrom(queues map[string]*entryList, part, id string) {
	if q := queues[part]; q != nil {
		q.Remove(id)
		if q.Len() == 0 {
			delete(queues, part)
		}
	}
}
