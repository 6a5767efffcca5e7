package output

import (
	"encoding/json"
	"fmt"
	"io"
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

// WriteItems lists the items of a queue in the selected format.
func WriteItems(env *cmdutil.Env, header Header, items []QueuedItem, now time.Time) error {
	if env.JSON() {
		return WriteEachJSON(env, items, func(item QueuedItem) any {
			return itemJSON{header, statejson.NewItem(&item.ItemInfo, now), item.Failures, item.Raw}
		})
	}
	if len(items) == 0 {
		if cmdutil.IsTerminal(env.Stdout) {
			env.Logf("queue %q is empty", header.Name)
		}
		return nil
	}
	var state recipes.QueueState
	for i := range items {
		state.Items = append(state.Items, &items[i].ItemInfo)
	}
	table := itemsTable(state, now)
	table.Header, table.AlignRight = append(table.Header, "VALUE"), append(table.AlignRight, false)
	for i, item := range items {
		table.Rows[i] = append(table.Rows[i], clipCell(CompactValue(item.Raw)))
	}
	return table.Write(env.Stdout)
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
		table.Rows = append(table.Rows, []string{
			termtext.Escape(item.ID), string(state), strconv.Itoa(item.Priority), strconv.Itoa(item.Attempts),
			Time(item.At), termtext.Escape(item.By.String()), details,
		})
	}
	return table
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
