package action

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/internal/format/human"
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
			if err := s.checkDigest(r, "requeued"); err != nil {
				return Outcome{}, err
			}
			return sweep(ctx, c, r, recipes.ActRequeue, s)
		},
		Command: func(r *Request) string { return itemsCommand(r, "queue requeue", false) },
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
			if err := s.checkDigest(r, "deleted"); err != nil {
				return Outcome{}, err
			}
			return sweep(ctx, c, r, recipes.ActRemove, s)
		},
		Command: func(r *Request) string { return itemsCommand(r, "queue rm", true) },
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
	if values := r.Form["item"]; len(values) > 0 {
		return []Field{SelectedItems{values}}
	}
	if lacksSelection(r) {
		return []Field{Hidden{CheckedOnly, "1"}}
	}
	return []Field{DeadLetters{letterGroups(r)}}
}

// letterGroups returns the group of all dead letters, followed by the largest groups by error if the user may see errors.
func letterGroups(r *Request) []DeadLetterGroup {
	const maxGroups = 50
	omitted := queueState(r.Object).Omitted[recipes.ItemDead]
	all, byClass := DeadLetterGroup{Count: omitted}, map[string]DeadLetterGroup{}
	wanted := r.Form.Get("error")
	add := func(class string, item *recipes.ItemInfo) {
		group := byClass[class]
		byClass[class] = DeadLetterGroup{class, group.Count + 1, omitted > 0, group.Digest + digest(item.ID, versionOf(item))}
	}
	for _, item := range queueState(r.Object).Items {
		if item.Dead == "" {
			continue
		}
		all.Count, all.Digest = all.Count+1, all.Digest+digest(item.ID, versionOf(item))
		class := ErrorClass(item.LastError)
		add(class, item)
		if class != wanted && item.LastError == wanted {
			add(wanted, item)
		}
	}
	groups := []DeadLetterGroup{all}
	if !r.SeesValues {
		return groups
	}
	byClass[wanted] = cmp.Or(byClass[wanted], DeadLetterGroup{Error: wanted, Partial: omitted > 0})
	delete(byClass, "")
	largest := slices.SortedFunc(maps.Values(byClass), func(a, b DeadLetterGroup) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), strings.Compare(a.Error, b.Error))
	})
	for i, group := range largest {
		if i < maxGroups || group.Error == wanted {
			groups = append(groups, group)
		}
	}
	return groups
}

// sweep requeues or removes as many of the items as it can before ctx expires.
func sweep(ctx context.Context, c *operate.Client, r *Request, do recipes.Action, s selection) (Outcome, error) {
	done, skipped, err := c.SweepFunc(ctx, r.Object.Name, do, s.ids, s.unchanged, r.reason())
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
	recipes.ActRequeue: "only dead letters that have not changed can be requeued",
	recipes.ActRemove:  "an item that was claimed, completed, replaced or requeued in the meantime is not deleted",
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

// itemsCommand returns a command for the checked items, or else for the chosen dead letters. A removal checks the state that
// the user saw.
func itemsCommand(r *Request, subcommand string, checksState bool) string {
	var flags []string
	s := checkedItems(r)
	if checksState && !lacksSelection(r) {
		flags = []string{"--state", string(selectedState(r, s))}
	}
	switch wanted := r.Form.Get("error"); {
	case len(s.ids) > 0:
	case lacksSelection(r):
		s.ids = []string{"ID"}
	case wanted != "":
		flags = append(flags, "--all", "--error", wanted)
	default:
		flags = append(flags, "--all")
	}
	return r.command(subcommand, append(flags, r.withReason()...), s.ids...)
}

// selectedState returns the state of the selected items. If they differ, it is that of the first unclaimed one that is not dead.
func selectedState(r *Request, s selection) recipes.ItemState {
	if s.allDead() {
		return recipes.ItemDead
	}
	for _, item := range queueState(r.Object).Items {
		if _, selected := s.versions[item.ID]; selected && item.Dead == "" && item.Worker == nil {
			return item.State(time.Now())
		}
	}
	return recipes.ItemDead
}
