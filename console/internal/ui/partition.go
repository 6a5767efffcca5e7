package ui

import (
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/recipes"
)

// partitionView is the data of a partition's page.
type partitionView struct {
	Members     []memberView
	MoreMembers int // members beyond the limit
	Total       int // the number of shards, according to the members
	Owned       int
	Moving      []handoffView // shards that another member is waiting for
	MoreMoving  int           // moving shards beyond the limit
}

// memberView is a member with its shards.
type memberView struct {
	entryView
	Member  safeText
	Weight  int
	Leaving bool
	Count   int
	Shards  safeText // the shard numbers, as ranges
}

// handoffView is a shard that is moving from one member to another.
type handoffView struct {
	Shard    safeText
	Key      string
	From, To safeText
}

// partition builds the view from the object's entries. It decodes each entry once, and formats only the entries that
// are shown.
func (m detailModel) partition() partitionView {
	v := partitionView{}
	shards := map[string][]int{}  // by member
	owners := map[string]string{} // the members' names, by shard
	members := make([]recipes.PartitionMember, len(m.Entries))
	key := func(i int) string { return m.Entries[i].Session + "/" + members[i].Name }
	for i, e := range m.Entries {
		members[i], _ = recipes.PartitionMemberOf(e)
		if m.Role(i) == recipes.RoleOwner {
			number, _ := strconv.Atoi(e.Part) // a malformed number still counts as a shard
			shards[key(i)] = append(shards[key(i)], number)
			owners[e.Part] = members[i].Name
			v.Owned++
		}
	}
	for i, e := range m.Entries {
		switch role := m.Role(i); {
		case role == recipes.RoleMember && len(v.Members) == m.limit:
			v.MoreMembers++
		case role == recipes.RoleMember:
			if v.Total == 0 {
				v.Total = members[i].Shards // all members agree with the first
			}
			v.Members = append(v.Members, memberView{
				entryView: newEntryView(m.Object, i, e), Member: newText(members[i].Name), Weight: members[i].Weight, Leaving: members[i].Leaving,
				Count: len(shards[key(i)]), Shards: newText(formatRanges(shards[key(i)])),
			})
		case role == recipes.RoleWaiter && len(v.Moving) == m.limit:
			v.MoreMoving++
		case role == recipes.RoleWaiter:
			v.Moving = append(v.Moving, handoffView{
				Shard: newText(e.Part), Key: "shard-" + live.EscapeKey(e.Part), From: newText(owners[e.Part]), To: newText(members[i].Name),
			})
		}
	}
	v.Total = max(v.Total, v.Owned)
	return v
}

// formatRanges sorts numbers and formats them like "0–3, 7". It stops once the result is longer than a safeText can be.
func formatRanges(numbers []int) string {
	slices.Sort(numbers)
	var b strings.Builder
	for i := 0; i < len(numbers) && b.Len() <= utf8.UTFMax*human.Long; {
		j := i
		for j+1 < len(numbers) && numbers[j+1] == numbers[j]+1 {
			j++
		}
		if i > 0 {
			b.WriteString(", ")
		}
		b.WriteString(strconv.Itoa(numbers[i]))
		if j > i {
			b.WriteString("–" + strconv.Itoa(numbers[j]))
		}
		i = j + 1
	}
	return b.String()
}
