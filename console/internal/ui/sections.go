package ui

import (
	"net/url"
	"slices"

	"github.com/a-h/templ"

	"github.com/lockctl/lockctl/recipes"
)

// A Section is an entry of the console's navigation. Its value is the path of its page, relative to [Site.Base].
type Section string

// The sections.
const (
	SectionOverview   Section = "/overview"
	SectionLocks      Section = "/locks"
	SectionWaits      Section = "/waits"
	SectionJobs       Section = "/jobs"
	SectionQueues     Section = "/queues"
	SectionTimeline   Section = "/timeline"
	SectionContention Section = "/contention"
	SectionAudit      Section = "/audit"
)

// A navEntry is a section and its label.
type navEntry struct {
	Section Section
	Label   string
}

var navigation = []navEntry{
	{SectionOverview, "Overview"},
	{SectionLocks, "Locks"},
	{SectionWaits, "Wait graph"},
	{SectionJobs, "Jobs"},
	{SectionQueues, "Queues and limiters"},
	{SectionTimeline, "Timeline"},
	{SectionContention, "Contention"},
	{SectionAudit, "Audit log"},
}

func (s Section) label() string {
	return navigation[slices.IndexFunc(navigation, func(e navEntry) bool { return e.Section == s })].Label
}

// sectionOf returns the section that lists objects of a kind.
func sectionOf(kind recipes.Kind) Section {
	switch kind {
	case recipes.KindJob:
		return SectionJobs
	case recipes.KindQueue, recipes.KindLimiter:
		return SectionQueues
	}
	return SectionLocks
}

// Home returns the URL of the first page.
func (s Site) Home() string { return s.Base + "/" }

// Section returns the URL of a section's page for one backend, or for all if backend is "".
func (s Site) Section(section Section, backend string) string {
	switch {
	case section == SectionLocks:
		return s.query(ListQuery{Backend: backend})
	case section == SectionOverview && backend == "":
		return s.Home()
	}
	return s.page(string(section), url.Values{"backend": {backend}})
}

// page returns the URL of a path with the parameters that are not empty.
func (s Site) page(path string, parameters url.Values) string {
	set := url.Values{}
	for name, values := range parameters {
		for _, value := range values {
			if value != "" {
				set.Add(name, value)
			}
		}
	}
	if len(set) == 0 {
		return s.Base + path
	}
	return s.Base + path + "?" + set.Encode()
}

// sectionPage returns the layout's data for a section's page without live updates. backend is the selected backend,
// or "". The links of the backend menu keep the given parameters, which may be nil.
func (r Renderer) sectionPage(section Section, backend string, keep url.Values) pageModel {
	m := r.page(section.label())
	m.Section, m.List = section, ListQuery{Backend: backend}
	m.forBackend = r.Site.pageByBackend(string(section), keep)
	return m
}

// pageByBackend returns a function that returns the URL of a page for a backend.
func (s Site) pageByBackend(path string, keep url.Values) func(backend string) string {
	return func(backend string) string {
		parameters := url.Values{"backend": {backend}}
		for name, values := range keep {
			if name != "backend" && name != "cluster" {
				parameters[name] = values
			}
		}
		return s.page(path, parameters)
	}
}

// A backendLink leads to the current page for one backend, or for all backends if Name is empty.
type backendLink struct {
	Name    string
	Href    templ.SafeURL
	Current bool
}

// backendLinks returns the entries of the backend menu, which keep the rest of the filter. One backend needs no menu.
func (m pageModel) backendLinks() (links []backendLink) {
	if m.Pages == nil || len(m.Pages.Model.BackendNames()) == 1 {
		return nil
	}
	for _, name := range append([]string{""}, m.Pages.Model.BackendNames()...) {
		href := m.Site.query(m.List.withBackend(name))
		if m.forBackend != nil {
			href = m.forBackend(name)
		}
		links = append(links, backendLink{name, templ.SafeURL(href), name == m.List.Backend})
	}
	return links
}
