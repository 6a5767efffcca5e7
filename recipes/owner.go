package recipes

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/lockctl/lockctl/internal/input/weblink"
	"github.com/lockctl/lockctl/internal/text/storedtext"
	"github.com/lockctl/lockctl/recipes/driver"
)

// maxText is the maximum length in bytes of a reason, and of each string in an Owner.
const maxText = storedtext.MaxBytes

// An Owner identifies the process that holds or waits for a lock. It is written to every entry for display,
// and locking does not depend on it.
//
// Any text is accepted. Control characters and invalid UTF-8 are stored as escape sequences such as \n, and
// strings longer than 256 bytes are truncated with "…". Treat the owners of other processes as untrusted
// input.
type Owner struct {
	Program string `json:"program,omitempty"` // the program name
	Host    string `json:"host,omitempty"`    // the hostname
	PID     int    `json:"pid,omitempty"`     // the process ID
	User    string `json:"user,omitempty"`    // the login name of the process's user
	Label   string `json:"label,omitempty"`   // free-form text to display
	// Link is the URL of a page about the owner's work, such as a CI job. It must start with http:// or
	// https:// and be at most 1,024 bytes long; other values are dropped.
	Link string `json:"link,omitempty"`
}

// Self returns the [Owner] of the current process: its program name, hostname, process ID and user.
func Self() Owner {
	owner := Owner{PID: os.Getpid()}
	if len(os.Args) > 0 {
		owner.Program = filepath.Base(os.Args[0])
	}
	owner.Host, _ = os.Hostname() // for display only, so an unknown host stays empty
	if u, err := user.Current(); err == nil {
		owner.User = u.Username
	}
	return owner
}

// String formats the owner as "program@host:pid (label)", omitting empty parts.
func (o Owner) String() string {
	var b strings.Builder
	b.WriteString(o.Program)
	if o.Host != "" {
		b.WriteString("@" + o.Host)
	}
	if o.PID != 0 {
		fmt.Fprintf(&b, ":%d", o.PID)
	}
	if o.Label != "" {
		fmt.Fprintf(&b, " (%s)", o.Label)
	}
	if b.Len() == 0 {
		return "unknown"
	}
	return b.String()
}

// sanitized returns a copy of o that is safe to store.
func (o Owner) sanitized() Owner {
	for _, text := range []*string{&o.Program, &o.Host, &o.User, &o.Label} {
		*text = sanitize(*text)
	}
	if weblink.Problem(o.Link) != "" {
		o.Link = ""
	}
	return o
}

// entryMeta is the metadata that is stored as an entry's value. A detached hold outlasts an upgrade, so the entries of
// every release must still decode.
type entryMeta struct {
	Kind       Kind      `json:"kind"`           // the recipe, such as "mutex"
	Mode       string    `json:"mode,omitempty"` // modeShared, or "" for exclusive
	permitInfo           // set only for semaphores
	Owner                // flattened into the same object
	Since      time.Time `json:"since"` // when the owner joined, by its clock
	// Acquired is when an owner that had to wait acquired the lock, by its clock. Timed means that the owner sets
	// Acquired in that case, which older versions do not.
	Acquired time.Time `json:"acquired,omitzero"`
	Timed    bool      `json:"timed,omitempty"`
	// Lingers means that the entry can outlast a hold that is too short to set Acquired; see MinHold and Retain.
	Lingers bool `json:"lingers,omitempty"`

	Expires  time.Time `json:"expires,omitzero"`      // set for a detached hold, by the clock of its last renewer
	Duration int64     `json:"duration_ms,omitempty"` // with which a detached hold was acquired
	HoldID   string    `json:"hold_id,omitempty"`     // see DetachedOptions.ID

	// Lapses is set for a detached waiter; see detached_waiter.go. It is when the waiter expires, unless a detach.Keeper has renewed it.
	Lapses time.Time `json:"lapses,omitzero"`
	Server string    `json:"server,omitempty"` // on which such a waiter was created; see detach.Admitter

	Seal *seal            `json:"seal,omitempty"` // set for a detached hold or a lease that is ending
	Work map[string]int64 `json:"work,omitempty"` // the TTL in milliseconds of each leaseAnnouncement

	Build    uint64     `json:"build,omitempty"`    // see MutexOptions.Build
	Declined withdrawal `json:"declined,omitempty"` // like Withdrawn, for the reasons that older versions don't know

	Version     int  `json:"v,omitempty"`            // see entryVersion
	Withdrawn   bool `json:"withdrawn,omitempty"`    // the owner reached the front, but gives way to a freeze
	Upgrading   bool `json:"upgrading,omitempty"`    // the entry excludes new readers, but earlier ones may still hold
	ExactFreeze bool `json:"exact_freeze,omitempty"` // see MutexOptions.ExactFreezeOnly

	Failure string `json:"failure,omitempty"` // see Hold.NoteFailure

	TTL        string `json:"adaptive_ttl,omitempty"` // a Go duration; see Entry.TTL
	TTLSeconds int64  `json:"ttl_s,omitempty"`        // a fixed TTL, rounded up, unless it is the default

	Published json.RawMessage `json:"published,omitempty"` // see Hold.Publish
}

// The version of an entry declares what its owner supports. The earliest releases store none.
const (
	versionWithFreezes   = 2 // it honors freezes and the pauses of jobs, and answers probes
	versionWithReaping   = 3 // as a waiter, it makes sure that every detached hold ahead of it expires
	versionWithLingering = 4 // it sets Lingers if that applies
	entryVersion         = versionWithLingering
)

// encode returns the stored form of m, preserving the exact bytes of the published value.
func (m entryMeta) encode() ([]byte, error) {
	published := m.Published
	m.Published = nil
	data, err := marshal(m)
	if err != nil || published == nil {
		return data, err
	}
	return appendRawField(data, "published", published), nil
}

// permitInfo is the part of entryMeta that is specific to semaphores.
type permitInfo struct {
	Permits int  `json:"permits,omitempty"` // the number of permits requested
	Limit   int  `json:"limit,omitempty"`   // the limit as the entry's owner last recorded it
	Asked   int  `json:"asked,omitempty"`   // see Client.KeySemaphore
	Granted bool `json:"granted,omitempty"` // the entry holds its permits, even if they exceed Limit
}

// A metaTemplate is an entryMeta that is encoded up to the value of Since. It avoids marshaling JSON for each
// entry.
type metaTemplate []byte

func newTemplate(kind Kind, mode string, owner Owner) metaTemplate {
	return newPermitTemplate(kind, mode, permitInfo{}, owner)
}

func newPermitTemplate(kind Kind, mode string, q permitInfo, owner Owner) metaTemplate {
	data, err := json.Marshal(struct {
		Kind Kind   `json:"kind"`
		Mode string `json:"mode,omitempty"`
		permitInfo
		Owner
		Timed   bool `json:"timed"`
		Version int  `json:"v"`
	}{kind, mode, q, owner, true, entryVersion})
	if err != nil { // strings, numbers and booleans always encode
		panic(err)
	}
	return append(data[:len(data)-1], `,"since":"`...)
}

// withPublished returns t with the given published value, which may be nil.
func (t metaTemplate) withPublished(published json.RawMessage) metaTemplate {
	if published == nil {
		return t
	}
	return t.withField("published", published)
}

func (t metaTemplate) withField(name string, value json.RawMessage) metaTemplate {
	head := bytes.TrimSuffix(t, []byte(`,"since":"`))
	return fmt.Appendf(nil, `%s,"%s":%s,"since":"`, head, name, value)
}

// encode completes the template with a timestamp.
func (t metaTemplate) encode(since time.Time) []byte {
	data := make([]byte, len(t), len(t)+len(time.RFC3339Nano)+2)
	copy(data, t)
	return append(since.UTC().AppendFormat(data, time.RFC3339Nano), `"}`...)
}

// decodeMeta decodes an entry's value. ok is false if the value is not in this package's format.
func decodeMeta(value []byte) (meta entryMeta, ok bool) {
	if err := json.Unmarshal(value, &meta); err != nil || meta.Kind == "" {
		return entryMeta{}, false
	}
	return meta, true
}

// modeShared is the mode of an entry that can hold a lock together with other shared entries.
const modeShared = "shared"

// isShared reports whether e is shared. Entries of other programs are always exclusive.
func isShared(e driver.Entry) bool {
	meta, ok := decodeMeta(e.Value)
	return ok && meta.Mode == modeShared
}

// sanitize converts display text to at most maxText bytes of UTF-8 without control characters. It escapes and
// truncates instead of returning an error, because a bad label should never fail an operation.
func sanitize(text string) string {
	if textProblem(text, maxText) == "" {
		return text
	}
	text, _ = storedtext.Fit(text)
	return text
}

// textProblem returns a description of why text is invalid or longer than limit bytes, or "" if it is acceptable.
func textProblem(text string, limit int) string {
	if len(text) > limit {
		return fmt.Sprintf("is %d bytes long; the maximum is %d", len(text), limit)
	}
	if !utf8.ValidString(text) {
		return "is not valid UTF-8"
	}
	if i := strings.IndexFunc(text, unicode.IsControl); i >= 0 {
		return fmt.Sprintf("contains a control character at byte %d", i)
	}
	return ""
}
