package recipes

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// auditHead is the register with the latest audit entries. Inbox entries could not serve as the log, because one could be
// deleted before every observer had read it.
var auditHead = driver.Queue{Space: driver.SpaceAct, Name: "log"}

// An actLog is a run of consecutive audit entries: the head of the log, or a page of its archive.
type actLog struct {
	Total uint64 `json:"total"` // counts all entries up to the last of Acts, so that readers can identify new and missing ones
	Acts  []Act  `json:"acts"`  // oldest first
}

// earlier returns the number of entries that precede l.
func (l actLog) earlier() uint64 { return l.Total - min(l.Total, uint64(len(l.Acts))) }

func auditRegister(c *Client, name string) *Register[actLog] {
	return &Register[actLog]{client: c, name: name, queue: driver.Queue{Space: driver.SpaceAct, Name: name}}
}

// NoteAct appends an entry to the audit log, which [Client.Acts] and [Client.Follow] report. By defaults to
// this client's owner and At to the current time. Strings are escaped and truncated as described for [Owner].
//
// Use NoteAct only for operator actions, because all programs share one audit log. The backend keeps each entry for at least
// 30 days, unless later entries take more than 4 MiB, which is about 10,000 of them. Breaks, release requests and
// freezes write their own entries.
//
// NoteAct costs one read and one commit, and about one call in 50 also archives older entries. It returns [ErrInvalid] for an
// invalid name, and otherwise the errors of [Register.Update].
func (c *Client) NoteAct(ctx context.Context, act Act) error {
	if err := validateName(act.Name); err != nil {
		return err
	}
	if act.By == (Owner{}) {
		act.By = c.opts.Owner
	}
	if act.At.IsZero() {
		act.At = time.Now()
	}
	act.At = act.At.UTC().Round(0)
	for _, text := range []*string{(*string)(&act.Do), (*string)(&act.Kind), &act.Part, &act.Before, &act.After, &act.Reason} {
		*text = sanitize(*text)
	}
	var archived []Act
	_, err := auditRegister(c, auditHead.Name).Update(ctx, func(head actLog) (_ actLog, err error) {
		archived, err = c.archiveIfFull(ctx, head)
		return actLog{Total: head.Total + 1, Acts: append(head.Acts[len(archived):], act)}, err
	})
	if err != nil {
		return fmt.Errorf("write audit entry for %q: %w", act.Name, err)
	}
	if len(archived) > 0 {
		c.pruneArchive(ctx, archived)
	}
	return nil
}

// Acts returns all entries that the audit log retains, newest first. An [ActGap] stands for entries that it no longer has. Acts
// costs one read, and another of up to 4 MiB if the log has more than its recent entries. It returns the errors of [Register.Get].
func (c *Client) Acts(ctx context.Context) ([]Act, error) {
	head, err := auditRegister(c, auditHead.Name).Get(ctx)
	if err != nil {
		return nil, fmt.Errorf("read audit log: %w", err)
	}
	logs, err := c.withArchive(ctx, head.Value, 0)
	if err != nil {
		return nil, err
	}
	acts := joinActs(logs, 0)
	slices.Reverse(acts)
	return acts, nil
}

// RecentActs is like [Client.Acts], but costs one small read, and returns only the latest 50 to 100 entries, or fewer if they are long.
func (c *Client) RecentActs(ctx context.Context) ([]Act, error) {
	head, err := auditRegister(c, auditHead.Name).Get(ctx)
	if err != nil {
		return nil, fmt.Errorf("read audit log: %w", err)
	}
	slices.Reverse(head.Value.Acts)
	return head.Value.Acts, nil
}

// WatchActs yields the result of [Client.RecentActs], first immediately and then whenever an entry is added. It warns
// like [Register.Watch], and ends under the same conditions. It costs one watch on a single value.
func (c *Client) WatchActs(ctx context.Context) iter.Seq2[[]Act, error] {
	return func(yield func([]Act, error) bool) {
		for head, err := range auditRegister(c, auditHead.Name).Watch(ctx) {
			slices.Reverse(head.Value.Acts)
			if !yield(head.Value.Acts, err) {
				return
			}
		}
	}
}

// joinActs returns the entries of logs that follow the first known ones, oldest first, with an ActGap wherever some are missing.
// The logs are ordered by their first entries, and may overlap.
func joinActs(logs []actLog, known uint64) (acts []Act) {
	for _, log := range logs {
		if log.Total <= known || len(log.Acts) == 0 {
			continue
		}
		if log.earlier() > known {
			// The gap sorts just before the next entry, also in the history database, which stores microseconds.
			gap := Act{Do: ActGap, After: strconv.FormatUint(log.earlier()-known, 10), At: log.Acts[0].At.Add(-time.Microsecond)}
			if len(acts) > 0 {
				gap.Before = acts[len(acts)-1].At.Format(time.RFC3339)
			}
			acts, known = append(acts, gap), log.earlier()
		}
		acts, known = append(acts, log.Acts[known-log.earlier():]...), log.Total
	}
	return acts
}
