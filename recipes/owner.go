package recipes

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/lockctl/lockctl/internal/weblink"
	"github.com/lockctl/lockctl/recipes/driver"
)

// maxText is the greatest length of each text of an Owner, and of a reason, in bytes.
const maxText = 256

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
	owner.Host, _ = os.Hostname() // shown only; an unknown host is left empty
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

// readable is the owner with its texts as they are stored.
func (o Owner) readable() Owner {
	for _, text := range []*string{&o.Program, &o.Host, &o.User, &o.Label} {
		*text = readable(*text)
	}
	if weblink.Problem(o.Link) != "" {
		o.Link = ""
	}
	return o
}

// note is the value of an entry as it is stored: the owner, what the entry is
// for, and since when it is there.
type note struct {
	Kind  Kind      `json:"kind"`           // the recipe, such as "mutex"
	Mode  string    `json:"mode,omitempty"` // modeShared, or "" for exclusive
	quota           // of a semaphore's entry
	Owner           // flattened into the same object
	Since time.Time `json:"since"` // when the owner joined, by its clock

	Published json.RawMessage `json:"published,omitempty"` // see Hold.Publish
}

// encode is the note as it is stored, with the bytes of what it publishes.
func (n note) encode() ([]byte, error) {
	shows := n.Published
	n.Published = nil
	data, err := marshal(n)
	if err != nil || shows == nil {
		return data, err
	}
	return withLast(data, "published", shows), nil
}

// quota is what a semaphore's entry says beyond the owner.
type quota struct {
	Permits int  `json:"permits,omitempty"` // how many it takes
	Limit   int  `json:"limit,omitempty"`   // of all permits, as far as the entry's maker knew
	Granted bool `json:"granted,omitempty"` // it holds its permits, whatever Limit would say
}

// template is a note without its time, encoded once for all entries that differ
// in that alone.
type template []byte

func newTemplate(kind Kind, mode string, owner Owner) template {
	return newQuotaTemplate(kind, mode, quota{}, owner)
}

func newQuotaTemplate(kind Kind, mode string, q quota, owner Owner) template {
	data, err := json.Marshal(struct {
		Kind Kind   `json:"kind"`
		Mode string `json:"mode,omitempty"`
		quota
		Owner
	}{kind, mode, q, owner})
	if err != nil { // strings, numbers and booleans always encode
		panic(err)
	}
	return append(data[:len(data)-1], `,"since":"`...)
}

// publishing is the template with what the entry publishes, nil for nothing.
func (t template) publishing(shows json.RawMessage) template {
	if shows == nil {
		return t
	}
	head := bytes.TrimSuffix(t, []byte(`,"since":"`))
	return fmt.Appendf(nil, `%s,"published":%s,"since":"`, head, shows)
}

// at is the encoded note.
func (t template) at(since time.Time) []byte {
	note := make([]byte, len(t), len(t)+len(time.RFC3339Nano)+2)
	copy(note, t)
	return append(since.UTC().AppendFormat(note, time.RFC3339Nano), `"}`...)
}

// readNote reads an entry's value. A value that is not ours gives ok == false.
func readNote(value []byte) (n note, ok bool) {
	if err := json.Unmarshal(value, &n); err != nil || n.Kind == "" {
		return note{}, false
	}
	return n, true
}

// modeShared is the mode of an entry that holds together with others of its mode.
const modeShared = "shared"

// isShared reports whether an entry is shared. Other programs' are not.
func isShared(e driver.Entry) bool {
	n, ok := readNote(e.Value)
	return ok && n.Mode == modeShared
}

// readable is a text for people as it is stored: up to maxText bytes of UTF-8 without control
// characters. Such a text is never refused, as nobody's work should fail for it.
func readable(text string) string {
	if textProblem(text, maxText) == "" {
		return text
	}
	const cut = "…"
	var b []byte
	whole := 0 // so many bytes leave room for the cut
	for len(text) > 0 && len(b) <= maxText {
		r, size := utf8.DecodeRuneInString(text)
		switch {
		case r == utf8.RuneError && size == 1:
			b = fmt.Appendf(b, `\x%02x`, text[0])
		case unicode.IsControl(r):
			b = append(b, strings.Trim(strconv.QuoteRune(r), "'")...)
		default:
			b = append(b, text[:size]...)
		}
		if text = text[size:]; len(b) <= maxText-len(cut) {
			whole = len(b)
		}
	}
	if len(b) > maxText {
		return string(b[:whole]) + cut
	}
	return string(b)
}

// textProblem says what is wrong with a text of up to limit bytes, or "".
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
