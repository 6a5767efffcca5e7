package recipes

import "strings"

// EntryID returns the ID of the hold's entry, as [Entry.ID], [HoldRecord.ID] and [Act.Part] report it.
func (k HoldKey) EntryID() string { return k.id }

// Released reports whether the break was part of [Client.ReleaseDetached] or [Client.CancelDetached], which stop attached
// work and evict waiters as [Client.Break] does.
func (e *LostError) Released() bool {
	before, after, _ := strings.Cut(cancellationReason(""), `""`)
	return e.Reason == LostBroken && (e.Why == releaseReason || strings.HasPrefix(e.Why, before+`"`) && strings.HasSuffix(e.Why, `"`+after))
}
