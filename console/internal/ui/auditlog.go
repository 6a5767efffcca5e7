package ui

import (
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/a-h/templ"

	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// AuditExportPath is the path of the audit log as CSV, relative to [Site.Base].
const AuditExportPath = "/audit.csv"

// An AuditFilter selects audit entries. Empty fields match everything.
type AuditFilter struct {
	User    string
	Action  recipes.Action
	Name    string // a name, or a prefix if it ends in "/" or "*"
	Kind    recipes.Kind
	Backend string

	Since, Until         time.Time // Until is exclusive
	SinceText, UntilText string    // as in the URL, so that links keep a relative time relative
}

func (f AuditFilter) values() url.Values {
	return url.Values{
		"user": {f.User}, "action": {string(f.Action)}, "name": {f.Name}, "kind": {string(f.Kind)}, "backend": {f.Backend},
		"since": {f.SinceText}, "until": {f.UntilText},
	}
}

// An AuditGap is a backend whose entries are missing from the audit log, or may be.
type AuditGap struct {
	Backend string
	Cause   AuditGapCause
}

// An AuditGapCause explains an [AuditGap]. It is the rest of a sentence that starts with the backend's name.
type AuditGapCause string

// The causes of gaps.
const (
	AuditNotRecorded AuditGapCause = "is not being recorded right now, so its latest entries may be missing."
	AuditUnreadable  AuditGapCause = "is unreachable or denies access to its audit log, so its entries are missing."
	AuditUnsupported AuditGapCause = "has no audit log of its own, so only a history database can record its actions."
)

// An AuditPage is one page of the audit log of all objects.
type AuditPage struct {
	Filter    AuditFilter
	Entries   []record.Act // newest first, with the console's names for their backends
	Next      string       // the cursor of the next page, or ""
	Continued bool         // this is not the first page
	Recorded  bool         // the entries come from the history database
	Gaps      []AuditGap
	Missing   []record.Act // the entries with recipes.ActGap in the selected period, whatever the other filters
}

type auditModel struct {
	pageModel
	AuditPage
}

// Audit returns the page of the audit log.
func (r Renderer) Audit(page AuditPage) templ.Component {
	return auditLogPage(auditModel{r.sectionPage(SectionAudit, page.Filter.Backend, page.Filter.values()), page})
}

// link returns the URL of the first page, with some parameters replaced by the given names and values.
func (m auditModel) link(pairs ...string) templ.SafeURL {
	values := m.Filter.values()
	for pair := range slices.Chunk(pairs, 2) {
		values.Set(pair[0], pair[1])
	}
	return templ.SafeURL(m.Site.page(string(SectionAudit), values))
}

func (m auditModel) exportURL() templ.SafeURL {
	return templ.SafeURL(m.Site.page(AuditExportPath, m.Filter.values()))
}

// filtered reports whether the form has a filter. The backend belongs to the menu in the header.
func (m auditModel) filtered() bool { return m.Filter != AuditFilter{Backend: m.Filter.Backend} }

func (m auditModel) showsBackend() bool { return len(m.Pages.Model.BackendNames()) > 1 }

// An auditPeriod is a link that selects a period.
type auditPeriod struct {
	Title   string
	Href    templ.SafeURL
	Current bool
	DaysAgo string // for a calendar day, which history.js moves from UTC to the user's time zone
}

func (m auditModel) periods() []auditPeriod {
	period := func(title, since, until string) auditPeriod {
		return auditPeriod{Title: title, Href: m.link("since", since, "until", until), Current: m.Filter.SinceText == since && m.Filter.UntilText == until}
	}
	day := func(title string, daysAgo int) auditPeriod {
		start := m.Now.UTC().Truncate(24*time.Hour).AddDate(0, 0, -daysAgo)
		p := period(title, start.Format(time.RFC3339), start.AddDate(0, 0, 1).Format(time.RFC3339))
		p.DaysAgo = strconv.Itoa(daysAgo)
		return p
	}
	return []auditPeriod{
		period("All", "", ""), day("Today", 0), day("Yesterday", 1), period("24 h", "24h", ""), period("7 d", "7d", ""), period("30 d", "30d", ""),
	}
}

// AuditActions lists the actions that lockctl writes to the audit log.
var AuditActions = []recipes.Action{
	recipes.ActAcknowledge, recipes.ActAsk, recipes.ActBreak, recipes.ActFreeze, recipes.ActGap, recipes.ActLift, recipes.ActLimit,
	recipes.ActOverride, recipes.ActPause, recipes.ActRemove, recipes.ActRequeue, recipes.ActReset, recipes.ActResume, recipes.ActRollback,
	recipes.ActRun, recipes.ActSet, recipes.ActUnacknowledge, recipes.ActUnfreeze,
}

// auditKinds omits mutexes, because a break records only that its object is a lock.
func auditKinds() []recipes.Kind {
	kinds := slices.DeleteFunc(slices.Clone(recipes.Kinds()), func(k recipes.Kind) bool {
		return k == recipes.KindLock || k == recipes.KindMutex || k == recipes.KindRWMutex
	})
	return append([]recipes.Kind{recipes.KindLock}, kinds...)
}

// auditChoices returns the options of a filter. They include the selected one, which a program may have defined.
func auditChoices[T ~string](known []T, selected T) (choices []string) {
	for _, choice := range known {
		choices = append(choices, string(choice))
	}
	if selected != "" && !slices.Contains(known, selected) {
		choices = append(choices, string(selected))
	}
	return choices
}

// FrozenPrefix returns the prefix that an audit entry froze or unfroze. ok is false if the entry concerns one object.
func FrozenPrefix(a recipes.Act) (prefix string, ok bool) {
	if a.Do != recipes.ActFreeze && a.Do != recipes.ActUnfreeze {
		return "", false
	}
	return recipes.Freeze{Target: a.Name}.Prefix()
}

// objectURL returns the URL of an entry's object, or "" if the entry concerns a prefix or a whole backend.
func (m auditModel) objectURL(a record.Act) string {
	if _, ok := FrozenPrefix(a.Act); ok || a.Name == "" {
		return ""
	}
	return m.Site.Object(a.Backend, recipes.Object{Kind: a.Kind, Name: a.Name})
}

// describeChange states what an action changed.
func describeChange(a recipes.Act) sentence {
	text := human.Change(a)
	switch {
	case a.Do == recipes.ActAcknowledge:
		text = a.Part + " until " + text
	case a.Do == recipes.ActUnacknowledge:
		text = a.Part
	case a.Part == "":
	case a.Kind == recipes.KindQueue && text != "":
		text = "item " + a.Part + ": " + text
	case a.Kind == recipes.KindQueue:
		text = "item " + a.Part
	}
	text = human.Escape(text, human.Long)
	if a.Do == recipes.ActRemove || a.Do == recipes.ActSet { // those quote stored values, which must appear unchanged
		return sentence{}.escaped(text)
	}
	return sentence{}.withTimes(text, sentence.on)
}
