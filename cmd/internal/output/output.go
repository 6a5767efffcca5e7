// Package output formats the objects, history and statistics that commands read, as text tables, JSON or CSV.
//
// The JSON types here and in the commands are documented in docs/reference/json.md, which tools/jsondoc generates from
// their comments. Fields may be added, but are never removed, renamed or given another type.
//
// Text that another process wrote is escaped before it reaches a terminal.
package output

import (
	"bytes"
	"encoding/json"
	"fmt"
	"time"
	"unicode"
	"unicode/utf16"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/text/termtext"
)

// WriteLine writes a line of text that came from another process. It escapes the text only on a terminal, so that
// scripts receive the exact value.
func WriteLine(env *cmdutil.Env, text string) error {
	if cmdutil.IsTerminal(env.Stdout) {
		text = termtext.Escape(text)
	}
	_, err := fmt.Fprintln(env.Stdout, text)
	return err
}

// WriteJSON writes v as one line of JSON. It escapes characters that a terminal would interpret, which does not change
// the value for a JSON parser.
func WriteJSON(env *cmdutil.Env, v any) error {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(v); err != nil {
		return fmt.Errorf("write JSON: %w", err)
	}
	_, err := env.Stdout.Write(escapeJSON(b.Bytes()))
	return err
}

// WriteIfJSON calls WriteJSON if the output format is JSON, and does nothing otherwise.
func WriteIfJSON(env *cmdutil.Env, v any) error {
	if !env.JSON() {
		return nil
	}
	return WriteJSON(env, v)
}

// WriteEachJSON writes one line of JSON for each item, in the form that convert returns.
func WriteEachJSON[T any](env *cmdutil.Env, items []T, convert func(T) any) error {
	for _, item := range items {
		if err := WriteJSON(env, convert(item)); err != nil {
			return err
		}
	}
	return nil
}

// escapeJSON escapes the unprintable characters in a line of JSON, which can occur only inside strings.
func escapeJSON(line []byte) []byte {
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

// A Header holds the fields that start the JSON of every named object.
type Header struct {
	// Backend is the backend's URL without parameters, except for the "context" or "kubeconfig" parameter that
	// identifies a Kubernetes cluster.
	Backend string `json:"backend"`
	// Engine is the store: "etcd", "zookeeper", "kubernetes", "postgres", "mysql", "sqlite", "redis", "redlock" or
	// "dynamodb".
	Engine string `json:"engine"`
	Name   string `json:"name"` // the name of the lock, queue or other object
}

// NewHeader returns the header for the named object on c's backend.
func NewHeader(c *backend.Conn, name string) Header {
	return Header{Backend: c.Backend.Address(), Engine: c.Client.Engine(), Name: name}
}

// An Event holds the fields that start the JSON of every event of a named object.
type Event struct {
	Type string    `json:"event"` // the event's type
	Time time.Time `json:"time"`  // when lockctl observed the event, by the local clock
	Header
}

// NewEvent returns an event of the named object that occurs at the current time.
func NewEvent(c *backend.Conn, name, eventType string) Event {
	return Event{eventType, time.Now().UTC(), NewHeader(c, name)}
}

// PlainValue returns the input from which operate.ParseValue produces value: a JSON string without its quotes, and any other
// value as it is stored.
func PlainValue(value json.RawMessage) string {
	if s := ""; bytes.HasPrefix(value, []byte(`"`)) && bytes.HasSuffix(value, []byte(`"`)) && json.Unmarshal(value, &s) == nil {
		return s
	}
	return string(value)
}

// CompactValue is like PlainValue, but removes insignificant white space from JSON so that it fits on a line.
func CompactValue(value json.RawMessage) string {
	var b bytes.Buffer
	if json.Compact(&b, value) == nil {
		value = b.Bytes()
	}
	return PlainValue(value)
}
