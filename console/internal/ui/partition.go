package ui

import (
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/internal/human"
	"github.com/lockctl/lockctl/recipes"
)

// partitionView is a partition on its own page.
type partitionView struct {
	Members []memberView
	Hidden  int // members beyond those
	Total   int // shards, by what the members say
	Owned   int
	Moving  []handoverView // shards that somebody waits for
	Unseen  int            // others beyond those
}

// memberView is a member with its shards.
type memberView struct {
	entryView
	Member  safeText
	Weight  int
	Leaving bool
	Count   int
	Shards  safeText // their numbers, as ranges
}

// handoverView is a shard that goes from one member to another.
type handoverView struct {
	Shard    safeText
	Key      string
	From, To safeText
}

// partition is the partition that the entries tell of. Each entry is read once, and made ready to be
// shown only if it is.
func (m detailModel) partition() partitionView {
	v := partitionView{}
	shards := map[string][]int{}  // by member
	owners := map[string]string{} // the members' names, by shard
	said := make([]recipes.PartitionMember, len(m.Entries))
	key := func(i int) string { return m.Entries[i].Session + "/" + said[i].Name }
	for i, e := range m.Entries {
		said[i], _ = recipes.PartitionMemberOf(e)
		if m.Role(i) == recipes.RoleOwner {
			number, _ := strconv.Atoi(e.Part) // what is none counts as one more
			shards[key(i)] = append(shards[key(i)], number)
			owners[e.Part] = said[i].Name
			v.Owned++
		}
	}
	for i, e := range m.Entries {
		switch role := m.Role(i); {
		case role == recipes.RoleMember && len(v.Members) == m.limit:
			v.Hidden++
		case role == recipes.RoleMember:
			if v.Total == 0 {
				v.Total = said[i].Shards // of the first, with whom the others agree
			}
			v.Members = append(v.Members, memberView{
				entryView: newEntryView(m.Object, i, e), Member: newText(said[i].Name), Weight: said[i].Weight, Leaving: said[i].Leaving,
				Count: len(shards[key(i)]), Shards: newText(ranges(shards[key(i)])),
			})
		case role == recipes.RoleWaiter && len(v.Moving) == m.limit:
			v.Unseen++
		case role == recipes.RoleWaiter:
			v.Moving = append(v.Moving, handoverView{
				Shard: newText(e.Part), Key: "shard-" + live.EscapeKey(e.Part), From: newText(owners[e.Part]), To: newText(said[i].Name),
			})
		}
	}
	v.Total = max(v.Total, v.Owned)
	return v
}

// ranges are numbers as people write them: "0–3, 7". Of very many it has more than a text shows, and not all.
func ranges(numbers []int) string {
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
