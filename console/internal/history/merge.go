package history

import (
	"iter"

	"github.com/lockctl/lockctl/record"
)

// MergeActs merges lists of audit entries that are each sorted newest first. Entries with the same time keep the order
// of their lists, so that a [Cursor] can count them. The sequence ends after the first error.
func MergeActs(lists []iter.Seq2[record.Act, error]) iter.Seq2[record.Act, error] {
	type head struct {
		act  record.Act
		ok   bool
		next func() (record.Act, error, bool)
	}
	return func(yield func(record.Act, error) bool) {
		advance := func(h *head) bool {
			var err error
			h.act, err, h.ok = h.next()
			if err != nil {
				yield(record.Act{}, err)
			}
			return err == nil
		}
		heads := make([]head, len(lists))
		for i, list := range lists {
			next, stop := iter.Pull2(list)
			defer stop()
			heads[i].next = next
			if !advance(&heads[i]) {
				return
			}
		}
		for {
			var newest *head
			for i := range heads {
				if h := &heads[i]; h.ok && (newest == nil || h.act.At.After(newest.act.At)) {
					newest = h
				}
			}
			if newest == nil || !yield(newest.act, nil) || !advance(newest) {
				return
			}
		}
	}
}
