package recipes

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
)

// maxOnceTotal is the maximum size of all results in the ledger, in bytes of JSON.
const maxOnceTotal = 192 << 10

// onceResult is the recorded result for one key. Older versions know only Key and Value, and drop the other fields
// when they rewrite the results.
type onceResult struct {
	Key   string          `json:"key"`
	Value json.RawMessage `json:"value"`
	// Revision is the store revision at which the result was recorded, or 0 if unknown. It keeps the results in
	// order when several processes fold their journal entries at different times.
	Revision uint64 `json:"revision,omitempty"`
	// At is when the result was recorded, in Unix seconds, or 0 if unknown.
	At int64 `json:"at,omitempty"`
	// Late is set instead of Revision and At on a result that was added out of order. It does not count toward Keep.
	Late bool `json:"late,omitempty"`
	// Journaling is set on the newest result while the register is in journaling mode. See once_ledger.go.
	Journaling bool `json:"journaling,omitempty"`
}

// encodePair returns the stored form of r's key and value, preserving the exact bytes of the value.
func (r onceResult) encodePair() []byte {
	key, err := marshal(map[string]string{"key": r.Key})
	if err != nil { // strings always encode
		panic(err)
	}
	return appendRawField(key, "value", r.Value)
}

// encode returns the stored form of r.
func (r onceResult) encode() []byte {
	data := r.encodePair()
	if r.Revision != 0 {
		data = appendRawField(data, "revision", strconv.AppendUint(nil, r.Revision, 10))
	}
	if r.At != 0 {
		data = appendRawField(data, "at", strconv.AppendInt(nil, r.At, 10))
	}
	if r.Late {
		data = appendRawField(data, "late", json.RawMessage("true"))
	}
	if r.Journaling {
		data = appendRawField(data, "journaling", json.RawMessage("true"))
	}
	return data
}

// size returns the number of bytes that r counts toward maxOnceTotal.
func (r onceResult) size() int { return len(r.encodePair()) + len(",") }

// onceResults lists the retained results, oldest first.
type onceResults []onceResult

func (all onceResults) encodeRaw() json.RawMessage {
	encoded := make([][]byte, len(all))
	for i, r := range all {
		encoded[i] = r.encode()
	}
	return fmt.Appendf(nil, "[%s]", bytes.Join(encoded, []byte(",")))
}

// insert adds r behind the last result that is older. If that position is unknown or close to eviction, r is appended as
// a late result instead: callers that have waited for its lock must find it, but it must not evict newer results.
func (all onceResults) insert(r onceResult, keep int) onceResults {
	i, newer, size := len(all), 0, 0
	for ; r.Revision != 0 && i > 0 && (all[i-1].Late || all[i-1].Revision > r.Revision); i-- {
		size += all[i-1].size()
		if !all[i-1].Late {
			newer++
		}
	}
	switch {
	case newer == 0:
		return append(all, r)
	case newer > keep/2, size > maxOnceTotal/2, i > 0 && all[i-1].Revision == 0:
		r.Revision, r.At, r.Late = 0, 0, true
		return append(all, r)
	}
	return slices.Insert(all, i, r)
}

// trim evicts the oldest results until the rest fit the count and size limits. Up to keep late results are retained in
// addition.
func (all onceResults) trim(keep int) (kept onceResults) {
	late, size := 0, 0
	for _, r := range slices.Backward(all) {
		if r.Late && late == keep {
			continue
		}
		size += r.size()
		if size > maxOnceTotal || len(kept)-late == keep {
			break
		}
		kept = append(kept, r)
		if r.Late {
			late++
		}
	}
	slices.Reverse(kept)
	return kept
}

// A onceView is one version of the results register, indexed by key. It is immutable.
type onceView struct {
	Snapshot[onceResults]
	byKey map[string]json.RawMessage
}

func newOnceView(snapshot Snapshot[onceResults]) *onceView {
	v := &onceView{snapshot, make(map[string]json.RawMessage, len(snapshot.Value))}
	for _, r := range slices.Backward(snapshot.Value) { // the first of any duplicates wins, as in older versions
		v.byKey[r.Key] = r.Value
	}
	return v
}

// size returns the size of the stored value, in bytes.
func (v *onceView) size() int { return len(v.entry.Value) }

// large reports whether rewriting the register costs more than using the journal.
func (v *onceView) large() bool { return v.size() > smallOnceRegister }

// journaling reports whether the register is in journaling mode.
func (v *onceView) journaling() bool { return len(v.Value) > 0 && v.Value[len(v.Value)-1].Journaling }

// evicted returns those of v's results and the added ones that next lacks.
func (v *onceView) evicted(added, next onceResults) onceResults {
	kept := make(map[string]bool, len(next))
	for _, r := range next {
		kept[r.Key] = true
	}
	return slices.DeleteFunc(slices.Concat(v.Value, added), func(r onceResult) bool { return kept[r.Key] })
}

// with returns the register's next value, which adds results for keys that v lacks.
func (v *onceView) with(added onceResults, keep int, journaling bool) onceResults {
	all := slices.Clone(v.Value)
	for i := range all {
		all[i].Journaling = false
		if all[i].Revision > v.Version { // copied from another cluster, and would outlast all new results
			all[i].Revision = 0
		}
	}
	if last := len(all) - 1; last >= 0 && all[last].Revision == 0 && !all[last].Late { // recorded by the write that produced v
		all[last].Revision = v.Version
	}
	slices.SortFunc(added, func(a, b onceResult) int { return cmp.Compare(a.Revision, b.Revision) })
	for _, r := range added {
		all = all.insert(r, keep)
	}
	if all = all.trim(keep); len(all) > 0 {
		all[len(all)-1].Journaling = journaling
	}
	return all
}
