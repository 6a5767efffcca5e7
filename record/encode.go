package record

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// A key is the primary key of a hold or an audit entry. Every writer derives the same key.
type key struct{ time, id int64 }

func (k key) compare(other key) int {
	switch {
	case k == other:
		return 0
	case k.time < other.time, k.time == other.time && k.id < other.id:
		return -1
	}
	return 1
}

// holdIDBits is the size of a hold's ID. SQLite stores 48 bits in 6 bytes, which is enough to distinguish the few holds
// that start in the same microsecond.
const holdIDBits = 48

func holdKey(h *recipes.HoldRecord) key {
	id := hash(string(h.Kind.Family()), h.Name, h.Part, h.ID, h.Session, string(binary.BigEndian.AppendUint64(nil, h.Token)))
	return key{micros(h.Since), int64(uint64(id) >> (64 - holdIDBits))}
}

// actKey returns an audit entry's key. It uses only the fields that every report of the action includes.
func actKey(a *recipes.Act) key {
	return key{micros(a.At), hash(string(a.Do), a.Name, a.Part, a.By.Host, intBytes(a.By.PID))}
}

func intBytes(pid int) string { return string(binary.BigEndian.AppendUint64(nil, uint64(pid))) }

// hash returns a hash of a list of strings. Length prefixes keep the boundaries between them unambiguous.
func hash(texts ...string) int64 {
	var all []byte
	for _, text := range texts {
		all = binary.AppendUvarint(all, uint64(len(text)))
		all = append(all, text...)
	}
	sum := sha256.Sum256(all)
	return int64(binary.BigEndian.Uint64(sum[:]))
}

// Times are clamped to this range, so that the difference between any two fits in a column.
var (
	minTime = time.Time{}
	maxTime = time.Date(9999, 12, 31, 23, 59, 59, 999_999_000, time.UTC)
)

func micros(t time.Time) int64 {
	if t.Before(minTime) {
		t = minTime
	} else if t.After(maxTime) {
		t = maxTime
	}
	return t.UnixMicro()
}

func timeOf(micros int64) time.Time { return time.UnixMicro(micros).UTC() }

// encodeMoment returns a moment's offset from since, and the length of the unobserved gap before it, in microseconds.
// The gap is nil for an exact moment, and both are nil for the zero moment.
func encodeMoment(m recipes.Moment, since int64) (at, gap any) {
	if m.IsZero() {
		return nil, nil
	}
	if !m.Exact() {
		gap = gapOf(m)
	}
	return micros(m.At) - since, gap
}

func decodeMoment(at, gap *int64, since int64) recipes.Moment {
	if at == nil {
		return recipes.Moment{}
	}
	m := recipes.Moment{At: timeOf(since + *at)}
	if gap != nil {
		m.After = timeOf(since + *at - *gap)
	}
	return m
}

// endings lists the endings by their stored code. More specific endings come later, and the highest code wins when
// writers disagree. Codes 0 and 1 take no space in SQLite.
var endings = []recipes.Ending{
	recipes.EndUnknown, recipes.EndReleased, recipes.EndSession, recipes.EndReturned, recipes.EndDone, recipes.EndDead, recipes.EndFailed,
	recipes.EndBroken,
}

// endingReleased is the code of the most common ending.
const endingReleased = 1

func encodeEnding(h *recipes.HoldRecord) int64 {
	if h.Ended.IsZero() {
		return 0
	}
	return int64(max(slices.Index(endings, h.End), 0))
}

func decodeEnding(code int, ended recipes.Moment) recipes.Ending {
	if ended.IsZero() {
		return ""
	}
	return endingOf(int64(code))
}

func endingOf(code int64) recipes.Ending {
	if code < 0 || code >= int64(len(endings)) {
		return recipes.EndUnknown
	}
	return endings[code]
}

// Values of the mode column. The highest value wins when writers disagree, so a known kind of lock replaces the generic
// KindLock.
const (
	modeGenericShared int64 = iota - 1
	modeGeneric
	modeExclusive
	modeShared
)

func encodeMode(h *recipes.HoldRecord) int64 {
	switch generic := h.Kind == recipes.KindLock; {
	case generic && h.Shared:
		return modeGenericShared
	case generic:
		return modeGeneric
	case h.Shared:
		return modeShared
	}
	return modeExclusive
}

func encodePermits(h *recipes.HoldRecord) any {
	if h.Permits == 0 {
		return nil
	}
	return int64(h.Permits)
}

// The first byte of the ident column determines how the entry ID and session are encoded. Most drivers prefix an
// entry's ID with its session, which is then stored only once, in the owner's row. A lease is its own session.
const (
	identFull    = '=' // the full ID; the session is in the owner's row
	identSuffix  = '+' // the ID without its session prefix, which is in the owner's row
	identSession = '*' // the ID, which is also the session
)

// encodeIdent returns the session for the owner's row and the value of the ident column.
func encodeIdent(h *recipes.HoldRecord) (session string, ident []byte) {
	if h.ID == h.Session {
		return "", append([]byte{identSession}, h.ID...)
	}
	if rest, ok := strings.CutPrefix(h.ID, h.Session); ok {
		return h.Session, append([]byte{identSuffix}, rest...)
	}
	return h.Session, append([]byte{identFull}, h.ID...)
}

func decodeIdent(session, ident []byte) (id, sessionID string) {
	if len(ident) == 0 {
		return "", string(session)
	}
	switch rest := string(ident[1:]); ident[0] {
	case identSession:
		return rest, rest
	case identSuffix:
		return string(session) + rest, string(session)
	default:
		return rest, string(session)
	}
}

// blobOrNull encodes a string for a nullable column. The empty string becomes NULL.
func blobOrNull(text string) any {
	if text == "" {
		return nil
	}
	return []byte(text)
}

// blob encodes a string for a NOT NULL column. The result is never nil.
func blob(text string) []byte { return append([]byte{}, text...) }
