package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"time"
	"unicode"
	"unicode/utf16"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/recipes"
)

// The JSON objects of docs/reference/json.md. The contract: fields are added and never
// removed, renamed or given another type.

// objectJSON is a lock, or any other object: what ls and show write, and what watch
// writes in an event.
type objectJSON struct {
	Backend string            `json:"backend"`
	Engine  string            `json:"engine"`
	Name    string            `json:"name"`
	Word    string            `json:"state"` // of a lock "held" or "free"
	Token   string            `json:"token,omitempty"`
	Since   time.Time         `json:"since,omitzero"`
	Holders []statejson.Entry `json:"holders"`
	Waiters []statejson.Entry `json:"waiters"`
	Kind    string            `json:"kind"`
	Summary string            `json:"summary"` // for people

	WaitersUnknown bool `json:"waiters_unknown,omitempty"` // Waiters is empty because the backend has no wait queue
	statejson.State
}

// eventJSON is a line of watch, or of hold without a command.
type eventJSON struct {
	Event    string         `json:"event"`
	Time     time.Time      `json:"time"`
	Backend  string         `json:"backend"`
	Engine   string         `json:"engine"`
	Lock     *objectJSON    `json:"lock,omitempty"`    // of watch's "lock"
	Object   *objectJSON    `json:"object,omitempty"`  // of watch's "object"
	Name     string         `json:"name,omitempty"`    // of hold, as all below
	Token    string         `json:"token,omitempty"`   //
	Owner    *recipes.Owner `json:"owner,omitempty"`   //
	Deadline time.Time      `json:"deadline,omitzero"` //
	Error    string         `json:"error,omitempty"`   // of "unreachable" and "lost"
	By       *recipes.Owner `json:"by,omitempty"`      // of hold's "asked"
	Reason   string         `json:"reason,omitempty"`  // of hold's "asked"
}

// electionJSON is a line of elect.
type electionJSON struct {
	Event    string         `json:"event"`
	Time     time.Time      `json:"time"`
	Backend  string         `json:"backend"`
	Engine   string         `json:"engine"`
	Name     string         `json:"name"`
	Term     string         `json:"term,omitempty"`
	Value    string         `json:"value,omitempty"`
	Owner    *recipes.Owner `json:"owner,omitempty"`
	Session  string         `json:"session,omitempty"`
	Since    time.Time      `json:"since,omitzero"`
	Deadline time.Time      `json:"deadline,omitzero"`
	Error    string         `json:"error,omitempty"`
	By       *recipes.Owner `json:"by,omitempty"`     // of "asked"
	Reason   string         `json:"reason,omitempty"` // of "asked"
}

func newElectionJSON(b backend, engine, name, event string) electionJSON {
	return electionJSON{Event: event, Time: time.Now().UTC(), Backend: b.name(), Engine: engine, Name: name}
}

// namedJSON begins the objects of what has a name, such as a queue.
type namedJSON struct {
	Backend string `json:"backend"`
	Engine  string `json:"engine"`
	Name    string `json:"name"`
}

func newNamed(b backend, client *recipes.Client, name string) namedJSON {
	return namedJSON{Backend: b.name(), Engine: client.Engine(), Name: name}
}

func newObjectJSON(b backend, engine string, o recipes.Object) objectJSON {
	now, o := time.Now(), election.InOrder(o)
	out := objectJSON{
		Backend: b.name(), Engine: engine, Name: o.Name, Word: statejson.Word(o), Since: statejson.Time(o.HeldSince),
		Holders: []statejson.Entry{}, Waiters: []statejson.Entry{}, Kind: string(o.Kind), Summary: statejson.Summary(o, now),
		State: statejson.New(o.State, now), WaitersUnknown: b.waitersUnknown(),
	}
	for _, e := range o.Holders() {
		out.Holders = append(out.Holders, statejson.NewEntry(e))
	}
	for _, e := range o.Waiters() {
		out.Waiters = append(out.Waiters, statejson.NewEntry(e))
	}
	if isLock(o) && len(out.Holders) > 0 {
		out.Token = out.Holders[0].Token
	}
	return out
}

// writeJSON writes one object as one line of standard output. Characters that
// a terminal would act on are escaped, which means the same to a JSON parser.
func (a *app) writeJSON(v any) error {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(v); err != nil {
		return fmt.Errorf("write JSON: %w", err)
	}
	_, err := a.Stdout.Write(plainJSON(b.Bytes()))
	return err
}

// writeIfJSON is writeJSON with -o json, and nothing without.
func (a *app) writeIfJSON(v any) error {
	if !a.json() {
		return nil
	}
	return a.writeJSON(v)
}

// plainJSON escapes what is not printable. Outside of strings JSON has ASCII only.
func plainJSON(line []byte) []byte {
	out := make([]byte, 0, len(line))
	for _, r := range string(line) {
		switch {
		case r == '\n' || unicode.IsPrint(r):
			out = append(out, string(r)...)
		case r > 0xffff:
			hi, lo := utf16.EncodeRune(r)
			out = fmt.Appendf(out, `\u%04x\u%04x`, hi, lo)
		default:
			out = fmt.Appendf(out, `\u%04x`, r)
		}
	}
	return out
}
