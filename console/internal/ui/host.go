package ui

import (
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/a-h/templ"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/recipes"
)

// HostPath is the path of a host's page, relative to [Site.Base].
const HostPath = "/host"

// hostLink returns the URL of a host's page. It is relative, because all pages are in the same directory.
func hostLink(host string) templ.SafeURL {
	return templ.SafeURL(HostPath[1:] + "?name=" + url.QueryEscape(host))
}

// Host returns the page that shows what the processes on a host hold, lead and wait for.
func (r Renderer) Host(host, backend string) templ.Component {
	m := r.panelModel(SectionLocks, Panel{Name: "host", Backend: backend, Host: host})
	m.PageTitle, m.forBackend = "Host "+newText(host).Shown, r.Site.pageByBackend(HostPath, url.Values{"name": {host}})
	return hostPage(m, r.Site.timeline(TimelineFilter{Host: host, Backend: backend}))
}

// A hostRole is a way in which a process takes part in an object. Each has a table on the host's page.
type hostRole int

const (
	roleHolds hostRole = iota
	roleLeads
	roleWorks
	roleWaits
	roleStandsBy
	roleMember
	numRoles
)

var hostRoleTitles = [numRoles]string{"Holds", "Leads", "Works on", "Waits for", "Stands by for", "Is a member of"}

// hostModel is the data of a host's page.
type hostModel struct {
	*fleet
	Rows            [numRoles][]hostRow // truncated
	Counts, Omitted [numRoles]int
	Similar         []string // other hosts, if this one has no entries
}

// A hostRow is one entry of a process on the host.
type hostRow struct {
	*live.Snapshot
	Entry  recipes.Entry
	Since  time.Time
	Others int      // further idle workers of the same process
	Effect sentence // what else is involved
}

func hostPanel(f *fleet) templ.Component {
	m := hostModel{fleet: f}
	escaped := strings.Contains(f.Host, `\`) // links have the name as pages show it
	onHost := func(e recipes.Entry) bool {
		return strings.EqualFold(e.Owner.Host, f.Host) || escaped && newText(e.Owner.Host).Full == f.Host
	}
	objects := f.Objects(func(o recipes.Object) bool { return slices.ContainsFunc(o.Entries, onHost) })
	for _, s := range objects {
		idle := map[recipes.Owner]int{} // the row of each process with idle workers
		for i, e := range s.Object.Entries {
			if !onHost(e) {
				continue
			}
			role := roleOf(s.Object, i)
			m.Counts[role]++
			isIdle := role == roleStandsBy && s.Object.Kind == recipes.KindQueue
			switch row, listed := idle[e.Owner]; {
			case isIdle && listed:
				m.Rows[role][row].Others++
			case len(m.Rows[role]) == maxTableRows:
				m.Omitted[role]++
			default:
				if isIdle {
					idle[e.Owner] = len(m.Rows[role])
				}
				m.Rows[role] = append(m.Rows[role], newHostRow(s, i, role, f.Now))
			}
		}
	}
	if len(objects) == 0 {
		short, _, _ := strings.Cut(strings.ToLower(f.Host), ".")
		m.Similar, _ = f.hosts(func(host string) bool { return strings.Contains(host, short) })
	}
	return hostDetail(m)
}

func roleOf(o recipes.Object, i int) hostRole {
	switch role, e := o.Role(i), o.Entries[i]; {
	case role == recipes.RoleWaiter && isBlocked(e) && o.Kind != recipes.KindQueue:
		return roleWaits
	case role == recipes.RoleWaiter:
		return roleStandsBy
	case role == recipes.RoleHolder && !isBlocked(e):
		return roleLeads
	case role == recipes.RoleHolder:
		return roleHolds
	case role == recipes.RoleWorker, role == recipes.RoleOwner:
		return roleWorks
	}
	return roleMember
}

func newHostRow(s *live.Snapshot, i int, role hostRole, now time.Time) hostRow {
	o, e := s.Object, s.Object.Entries[i]
	row := hostRow{Snapshot: s, Entry: e, Since: e.Since}
	if i < len(o.HoldingSince) {
		row.Since = o.HoldingSince[i]
	}
	switch {
	case role == roleHolds && e.IsDetached():
		row.Effect = row.Effect.text("detached: it outlives the host, and expires ").in(e.Expires())
	case role == roleHolds && !s.Backend.Leases:
		row.Effect = row.Effect.text("%s", human.Count(len(o.Waiters()), "waiter"))
	case role == roleLeads && !s.Backend.Leases:
		row.Effect = describeSuccessor(o, e.Owner.Host)
	case role == roleWaits, role == roleStandsBy:
		row.Effect = describeWait(o, now)
	case e.Part != "":
		row.Effect = row.Effect.quote(e.Part)
	}
	return row
}

// describeWait states what a waiter waits for. Only the waiters of a lock wait for a holder.
func describeWait(o recipes.Object, now time.Time) (s sentence) {
	switch queue, _ := o.State.(recipes.QueueState); {
	case live.IsLock(o.Kind):
		return describeBlocker(o)
	case queue.Paused(now):
		return s.text("idle worker; the queue is paused")
	case o.Kind == recipes.KindQueue:
		return s.text("idle worker, waiting for an item")
	}
	return s.quote(o.Summary(now))
}

// describeSuccessor states who takes over an election or a job if the host goes down.
func describeSuccessor(o recipes.Object, host string) (s sentence) {
	for _, e := range o.Waiters() {
		if !isBlocked(e) && !strings.EqualFold(e.Owner.Host, host) {
			return s.owner(e).text(" can take over")
		}
	}
	return s.text("no other host is ready to take over")
}

// maxSuggestedHosts is the number of hosts that a page suggests.
const maxSuggestedHosts = 12

// hosts returns the first hosts with entries whose lowercase names match, in order, and the number of the others.
func (f *fleet) hosts(match func(host string) bool) (hosts []string, more int) {
	seen := map[string]bool{"": true}
	for _, s := range f.state.objects {
		for _, e := range s.Object.Entries {
			if host := e.Owner.Host; !seen[host] && f.includes(s.Backend.Name) {
				seen[host] = true
				if match(strings.ToLower(host)) {
					hosts = append(hosts, host)
				}
			}
		}
	}
	slices.Sort(hosts)
	return hosts[:min(len(hosts), maxSuggestedHosts)], max(len(hosts)-maxSuggestedHosts, 0)
}

// listURL returns the URL of the list of the host's objects.
func (m hostModel) listURL() templ.SafeURL {
	return templ.SafeURL(m.Site.query(ListQuery{Text: live.FieldHost + `:"` + m.Host + `"`, Backend: m.Backend}))
}
