package action

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/text/termtext"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/recipes"
)

// queueActions are the actions on work queues.
var queueActions = []*Action{
	{
		Name: "requeue", Label: "Requeue", Permission: access.Requeue, Kinds: []recipes.Kind{recipes.KindQueue},
		Params:       []string{"error"},
		SelectsItems: true,
		Unavailable: func(o recipes.Object, _ time.Time) string {
			isDead := func(item *recipes.ItemInfo) bool { return item.Dead != "" }
			return unless(slices.ContainsFunc(queueState(o).Items, isDead), "This queue has no dead letters.")
		},
		Describe: describeItems("The dead letters are returned to the queue, and their attempt counts are reset."),
		Fields:   itemFields,
		Run: func(ctx context.Context, c *operate.Client, r *Request) (Outcome, error) {
			s, err := selectedItems(ctx, c, r)
			if err != nil {
				return Outcome{}, err
			}
			// The form stated how many dead letters have this error. For a large queue, it stated only a minimum. The form
			// sends a count for each group; a script's single count is ignored, as it is by released versions.
			if r.Form.Get("error") != "" && len(r.Form["seen"]) > 1 && queueState(r.Object).Omitted[recipes.ItemDead] == 0 {
				if err := s.checkSeen(r, "requeued"); err != nil {
					return Outcome{}, err
				}
			}
			return sweep(ctx, c, r, recipes.ActRequeue, s)
		},
		Command: func(r *Request) string { return itemsCommand(r, "queue requeue") },
		Done:    func(o Outcome) string { return sweepMessage("Requeued", recipes.ActRequeue, o) },
		Audit:   map[recipes.Action]string{recipes.ActRequeue: "requeued dead letters"},
	},
	{
		Name: "delete", Label: "Delete items", Permission: access.Delete, Kinds: []recipes.Kind{recipes.KindQueue},
		Params:       []string{"error"},
		SelectsItems: true, Destructive: true,
		Unavailable: func(o recipes.Object, _ time.Time) string {
			return unless(queueState(o).Total() > 0, "This queue has no items.")
		},
		Describe: describeItems("The items are deleted permanently. Items that a worker has claimed are not deleted."),
		Fields:   itemFields,
		Run: func(ctx context.Context, c *operate.Client, r *Request) (Outcome, error) {
			s, err := selectedItems(ctx, c, r)
			if err != nil {
				return Outcome{}, err
			}
			if err := s.checkSeen(r, "deleted"); err != nil {
				return Outcome{}, err
			}
			return sweep(ctx, c, r, recipes.ActRemove, s)
		},
		Command: func(r *Request) string { return itemsCommand(r, "queue rm") },
		Done:    func(o Outcome) string { return sweepMessage("Deleted", recipes.ActRemove, o) },
	},
	{
		Name: "pause", Label: "Pause", Permission: access.Configure, Kinds: []recipes.Kind{recipes.KindQueue},
		Params: []string{"for"},
		Unavailable: func(o recipes.Object, now time.Time) string {
			return unless(!queueState(o).Paused(now), "This queue is already paused. Pausing it again replaces the duration and the reason.")
		},
		Describe: fixed[*Request]("Workers stop receiving items, but can finish the items that they have claimed. Producers can still add items."),
		Fields: func(*Request) []Field {
			return []Field{Input{
				Name: "for", Label: "Duration", Size: "8",
				Hint: "For example 15m, 2h or 1d. Leave empty to pause the queue until it is resumed.",
			}}
		},
		Run: func(ctx context.Context, c *operate.Client, r *Request) (Outcome, error) {
			d, err := r.duration()
			if err != nil {
				return Outcome{}, err
			}
			return Outcome{}, c.Pause(ctx, r.Object.Name, recipes.PauseOptions{For: d, Reason: r.reason()})
		},
		Command: func(r *Request) string { return r.command("queue pause", r.withReason(r.optionalFlag("for")...)) },
		Done:    fixed[Outcome]("The queue was paused."),
		Audit:   map[recipes.Action]string{recipes.ActPause: "paused the queue"},
	},
	{
		Name: "resume", Label: "Resume", Strict: true, Permission: access.Configure, Kinds: []recipes.Kind{recipes.KindQueue},
		Unavailable: func(o recipes.Object, now time.Time) string {
			return unless(queueState(o).Paused(now), "This queue is not paused.")
		},
		Describe: fixed[*Request]("Workers start receiving items again immediately."),
		Run: func(ctx context.Context, c *operate.Client, r *Request) (Outcome, error) {
			pause, err := c.Resume(ctx, r.Object.Name, r.reason())
			if err == nil && pause == nil {
				err = errorf(Gone, "This queue is not paused.")
			}
			return Outcome{}, err
		},
		Command: func(r *Request) string { return r.command("queue resume", nil) },
		Done:    fixed[Outcome]("The queue was resumed."),
		Audit:   map[recipes.Action]string{recipes.ActResume: "resumed the queue"},
	},
}

func queueState(o recipes.Object) recipes.QueueState {
	s, _ := o.State.(recipes.QueueState)
	return s
}

// AppliesToItem reports whether the action can change a queue item in the given state.
func (a *Action) AppliesToItem(state recipes.ItemState) bool {
	return a.SelectsItems && (state == recipes.ItemDead || a.Permission == access.Delete && state != recipes.ItemTaken)
}

func describeItems(effect string) func(*Request) string {
	return func(r *Request) string {
		if lacksSelection(r) {
			return noSelectionMessage
		}
		return effect
	}
}

// itemFields confirms the checked items, or lets the user choose dead letters if no item was checked.
func itemFields(r *Request) []Field {
	const maxGroups = 50
	if ids := r.Form["item"]; len(ids) > 0 {
		return []Field{SelectedItems{ids}}
	}
	if lacksSelection(r) {
		return []Field{Hidden{CheckedOnly, "1"}}
	}
	omitted := queueState(r.Object).Omitted[recipes.ItemDead]
	groups, counts := []DeadLetterGroup{{Count: omitted}}, map[string]int{}
	for _, item := range queueState(r.Object).Items {
		if item.Dead != "" {
			groups[0].Count++
			counts[ErrorClass(item.LastError)]++
		}
	}
	if !r.SeesValues {
		return []Field{DeadLetters{groups}}
	}
	delete(counts, "")
	wanted := r.Form.Get("error")
	if wanted != "" && counts[wanted] == 0 {
		counts[wanted] = len(matchingLetters(r, r.Object))
	}
	largest := slices.SortedFunc(maps.Keys(counts), func(a, b string) int {
		return cmp.Or(cmp.Compare(counts[b], counts[a]), strings.Compare(a, b))
	})
	for i, class := range largest {
		if i < maxGroups || class == wanted {
			groups = append(groups, DeadLetterGroup{class, counts[class], omitted > 0})
		}
	}
	return []Field{DeadLetters{groups}}
}

// sweep requeues or removes as many of the items as it can before ctx expires.
func sweep(ctx context.Context, c *operate.Client, r *Request, do recipes.Action, s selection) (Outcome, error) {
	done, skipped, err := c.Sweep(ctx, r.Object.Name, do, s.ids, r.reason())
	switch {
	case done > 0: // the user can repeat the action for the rest
		return Outcome{Count: done, Skipped: skipped, Remaining: s.unread + len(s.ids) - done - skipped}, nil
	case err == nil:
		return Outcome{}, errorf(Conflict, "Nothing was changed, because %s.", skipReasons[do])
	}
	return Outcome{}, err
}

// skipReasons explains why a sweep skips items. They may have been in the wrong state all along.
var skipReasons = map[recipes.Action]string{
	recipes.ActRequeue: "only current dead letters can be requeued",
	recipes.ActRemove:  "only unclaimed items that are still in the queue can be deleted",
}

func sweepMessage(verb string, do recipes.Action, o Outcome) string {
	text := verb + " " + human.Plural(o.Count, "item.", "items.")
	if o.Skipped > 0 {
		text += " Skipped " + human.Plural(o.Skipped, "item", "items") + ", because " + skipReasons[do] + "."
	}
	if o.Remaining > 0 {
		text += " The action timed out with " + human.Plural(o.Remaining, "item", "items") + " remaining. Repeat it to continue."
	}
	return text
}

// itemsCommand returns a command that lists the checked items, or else a pipeline that selects dead letters with jq.
func itemsCommand(r *Request, subcommand string) string {
	if ids := r.Form["item"]; len(ids) > 0 {
		return r.command(subcommand, r.withReason(), ids...)
	}
	if lacksSelection(r) {
		return r.command(subcommand, r.withReason(), "ID")
	}
	condition := `.state == "dead"`
	if wanted := r.Form.Get("error"); strings.Contains(wanted, "…") {
		condition += ` and (.last_error // "" | test(` + jsonString(classPattern(wanted)) + "))"
	} else if wanted != "" {
		condition += " and .last_error == " + jsonString(wanted)
	}
	return fmt.Sprintf("%s | jq -r %s | xargs -r %s", r.command("queue ls", []string{"-o", "json"}),
		termtext.ShellQuote("select("+condition+").id"), r.command(subcommand, r.withReason()))
}

func jsonString(text string) string {
	data, err := json.Marshal(text)
	if err != nil { // a string always encodes
		panic(err)
	}
	return string(data)
}
