package output

import (
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"strconv"
	"strings"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/text/termtext"
	"github.com/lockctl/lockctl/recipes"
)

// A QueuedItem is a queue item with a JSON value.
type QueuedItem = recipes.QueuedItem[json.RawMessage]

// MaxListedItems returns the Filter.SummarizeAbove for a command that prints objects. Scripts rely on "items" in JSON, so
// that list is complete for any queue within the default limit of earlier releases.
func MaxListedItems(env *cmdutil.Env) int {
	if env.JSON() {
		return recipes.DefaultMaxItems
	}
	return recipes.LargeQueue
}

// omittedNote explains that an object lacks some of a queue's items. It returns "" if the object is complete.
func omittedNote(o recipes.Object) string {
	s, _ := o.State.(recipes.QueueState)
	if s.Omitted == nil {
		return ""
	}
	return fmt.Sprintf(`showing %d of the %d items in queue %q; use "lockctl queue ls" to list them all`, len(s.Items), s.Total(), o.Name)
}

// WriteItems streams the items of a queue in the selected format. state is the state that selected them, if any.
func WriteItems(env *cmdutil.Env, header Header, items iter.Seq2[QueuedItem, error], state string) error {
	now, table := time.Now(), itemWriter{w: env.Stdout}
	for item, err := range items {
		switch {
		case err != nil:
		case env.JSON():
			err = WriteItemJSON(env, header, item, now)
		default:
			err = table.add(item, now)
		}
		if err != nil {
			return err
		}
	}
	switch {
	case len(table.rows) > 0:
		return table.flush()
	case table.started || env.JSON() || !cmdutil.IsTerminal(env.Stdout):
	case state == "":
		env.Logf("queue %q is empty", header.Name)
	default:
		env.Logf("queue %q has no %s items", header.Name, state)
	}
	return nil
}

// maxAlignedRows is the number of rows that an itemWriter buffers to align their columns.
const maxAlignedRows = 10_000

// An itemWriter writes a table of any length.
type itemWriter struct {
	w       io.Writer
	rows    [][]string
	started bool // the header was written
}

func (t *itemWriter) add(item QueuedItem, now time.Time) error {
	value := strings.Clone(clipCell(CompactValue(item.Raw))) // a substring would retain the whole value
	t.rows = append(t.rows, append(itemCells(&item.ItemInfo, now), value))
	if len(t.rows) < maxAlignedRows {
		return nil
	}
	return t.flush()
}

func (t *itemWriter) flush() error {
	table := itemsTable(recipes.QueueState{}, time.Time{})
	table.Header, table.AlignRight, table.Rows = append(table.Header, "VALUE"), append(table.AlignRight, false), t.rows
	lines := table.Lines()
	if t.started {
		lines = lines[1:]
	}
	t.rows, t.started = nil, true
	_, err := io.WriteString(t.w, strings.Join(lines, "\n")+"\n")
	return err
}

// WriteItemJSON writes an item as one line of JSON.
func WriteItemJSON(env *cmdutil.Env, header Header, item QueuedItem, now time.Time) error {
	return WriteJSON(env, itemJSON{header, statejson.NewItem(&item.ItemInfo, now), item.Failures, item.Raw})
}

// itemJSON is a line of "lockctl queue ls -o json".
type itemJSON struct {
	Header
	statejson.Item
	Failures []recipes.Failure `json:"failures,omitempty"` // the item's last 10 failed attempts
	Value    json.RawMessage   `json:"value,omitempty"`    // the item's value
}

func itemsTable(s recipes.QueueState, now time.Time) termtext.Table {
	table := termtext.Table{
		Header:     []string{"ITEM", "STATE", "PRIORITY", "ATTEMPTS", "ADDED", "ADDED BY", "DETAILS"},
		AlignRight: []bool{false, false, true, true, false, false, false},
	}
	for _, item := range s.Items {
		table.Rows = append(table.Rows, itemCells(item, now))
	}
	return table
}

func itemCells(item *recipes.ItemInfo, now time.Time) []string {
	state, details := item.State(now), ""
	switch state {
	case recipes.ItemTaken:
		details = "claimed by " + termtext.Escape(item.Worker.String())
		if item.Follows {
			details = "previous version " + details
		}
	case recipes.ItemDelayed:
		details = "due " + Time(item.Due)
		if why := lastFailure(item); why != "" {
			details += ", " + why
		}
	case recipes.ItemReady:
		details = lastFailure(item)
	case recipes.ItemDead:
		details = clipCell(item.Dead)
	}
	return []string{
		termtext.Escape(item.ID), string(state), strconv.Itoa(item.Priority), strconv.Itoa(item.Attempts),
		Time(item.At), termtext.Escape(item.By.String()), details,
	}
}

// lastFailure describes the error of an item's last attempt. It returns "" if the worker reported none.
func lastFailure(item *recipes.ItemInfo) string {
	if item.LastError == "" {
		return ""
	}
	return "failed: " + clipCell(item.LastError)
}

// WriteItem writes an item's state, value and failed attempts as text.
func WriteItem(w io.Writer, item QueuedItem, now time.Time) error {
	var b strings.Builder
	state := string(item.State(now))
	if item.Dead != "" {
		state = "a dead letter: " + item.Dead
	}
	fmt.Fprintf(&b, "item %s is %s", termtext.Escape(item.ID), termtext.Escape(state))
	fmt.Fprintf(&b, "\nadded at %s by %s\n\n%s\n", Time(item.At), termtext.Escape(item.By.String()), termtext.Escape(CompactValue(item.Raw)))
	for _, f := range item.Failures {
		fmt.Fprintf(&b, "\nattempt %d by %s failed at %s: %s\n", f.Attempt, termtext.Escape(f.By.String()), Time(f.At), termtext.Escape(f.Error))
		for line := range strings.Lines(f.Output) {
			fmt.Fprintf(&b, "  %s\n", termtext.Escape(strings.ReplaceAll(strings.TrimRight(line, "\r\n"), "\t", "    ")))
		}
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// PauseIgnored returns the warning about a worker that does not honor a queue's pause.
func PauseIgnored(worker recipes.Owner) string {
	return termtext.Escape(worker.String()) + " will keep claiming items because its version does not support pausing"
}
