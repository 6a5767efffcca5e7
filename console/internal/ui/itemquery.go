package ui

import (
	"maps"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/lockctl/lockctl/console/internal/action"
	"github.com/lockctl/lockctl/console/internal/itemsearch"
	"github.com/lockctl/lockctl/recipes"
)

const (
	itemsPerPage  = 50
	maxErrorClass = 1000 // bytes; no dead letter has a longer error
	maxTrail      = 1000 // bytes of earlier cursors in a URL
)

// An ItemQuery holds the parameters of a queue's page.
type ItemQuery struct {
	itemsearch.Query
	// Static reports that the page's items were read from the backend, so that updates must not replace them.
	Static bool

	truncated bool // the search text was longer than maxSearch

	page    int      // the number of pages before this one
	trail   []string // the cursors of the latest of them, because backends page only forward
	matched int      // the number of the first earlier page that had a match, or 0
}

// ParseItemQuery reads a query from the parameters of a page or its stream. It reports whether the state is valid.
func ParseItemQuery(values url.Values) (q ItemQuery, ok bool) {
	text, class := []rune(strings.Join(strings.Fields(values.Get("q")), " ")), values.Get("error")
	q.Text, q.ErrorClass = string(text[:min(len(text), maxSearch)]), class[:min(len(class), maxErrorClass)]
	q.truncated = len(text) > maxSearch
	q.Limit, q.Static, q.Scan = itemsPerPage, values.Get("items") == "static", values.Get("scan") == "1"
	if values.Get("show") == "all" {
		q.Limit = math.MaxInt
	}
	q.Cursor = values.Get("cursor")
	if q.Cursor != "" {
		number, _ := strconv.ParseInt(values.Get("page"), 10, 32)
		q.page, q.trail = max(int(number), 2)-1, strings.Fields(values.Get("trail"))
		q.matched, _ = strconv.Atoi(values.Get("matched"))
	}
	switch state := strings.ToLower(strings.TrimSpace(values.Get("state"))); {
	case q.ErrorClass != "":
		q.State = recipes.ItemDead
	case state != "all":
		q.State = recipes.ItemState(state)
	}
	return q, q.State == "" || slices.Contains(itemStates(), q.State)
}

// parameters returns the query as a suffix for an objectQuery.
func (q ItemQuery) parameters() string {
	values := url.Values{
		"state": {string(q.State)}, "q": {q.Text}, "error": {q.ErrorClass}, "cursor": {q.Cursor}, "trail": {strings.Join(q.trail, " ")},
	}
	if q.page > 0 {
		values.Set("page", strconv.Itoa(q.page+1))
	}
	if q.matchedEarlier() {
		values.Set("matched", strconv.Itoa(q.matched))
	}
	if q.Scan && q.Text != "" {
		values.Set("scan", "1")
	}
	if q.Limit > itemsPerPage {
		values.Set("show", "all")
	}
	maps.DeleteFunc(values, func(_ string, v []string) bool { return v[0] == "" })
	if len(values) == 0 {
		return ""
	}
	return "&" + values.Encode()
}

func (q ItemQuery) first() ItemQuery {
	q.Cursor, q.page, q.trail = "", 0, nil
	return q
}

func (q ItemQuery) next(cursor string) ItemQuery {
	if q.Cursor != "" {
		q.trail = append(slices.Clip(q.trail), q.Cursor)
	}
	for i, size := len(q.trail)-1, 0; i >= 0; i-- {
		size += len(q.trail[i])
		if size > maxTrail {
			q.trail = q.trail[i+1:]
			break
		}
	}
	q.Cursor, q.page = cursor, q.page+1
	return q
}

// previous returns the query of the previous page, if its cursor is known.
func (q ItemQuery) previous() (_ ItemQuery, ok bool) {
	last := len(q.trail) - 1
	if last < 0 {
		return q.first(), q.page == 1
	}
	q.Cursor, q.page, q.trail = q.trail[last], q.page-1, q.trail[:last]
	return q, true
}

func (q ItemQuery) matchedEarlier() bool { return q.matched > 0 && q.matched <= q.page }

// firstMatch returns the query of the first page that had a match, or of the first page if that cursor is no longer known.
func (q ItemQuery) firstMatch() ItemQuery {
	for q.matchedEarlier() {
		q, _ = q.previous()
	}
	return q
}

func (q ItemQuery) withState(state recipes.ItemState) ItemQuery {
	q.State, q.ErrorClass, q.Limit = state, "", itemsPerPage
	return q.first()
}

func (q ItemQuery) withoutText() ItemQuery {
	q.Text = ""
	return q.first()
}

func (q ItemQuery) withScan() ItemQuery {
	q.Scan = true
	return q
}

func (q ItemQuery) withAllRows() ItemQuery {
	q.Limit = math.MaxInt
	return q.first()
}

// actsOnLetters reports whether an action without checked items may offer all dead letters with the query's error. It must
// not if the list excludes some of them.
func (q ItemQuery) actsOnLetters() bool {
	return q.Text == "" && (q.State == "" || q.State == recipes.ItemDead) && !q.errorHidden()
}

// errorHidden reports whether the query selects an error although the user may not see errors, so that nothing can match.
func (q ItemQuery) errorHidden() bool { return q.ErrorClass != "" && !q.SeesValues }

// actionParameters returns the suffix for an objectQuery that keeps an action within the list.
func (q ItemQuery) actionParameters() string {
	switch {
	case !q.actsOnLetters():
		return "&" + action.CheckedOnly + "=1"
	case q.ErrorClass != "":
		return "&error=" + url.QueryEscape(q.ErrorClass)
	}
	return ""
}

// listField is the parameter that carries an ItemQuery through an item's page and an action's form, and back to the list.
const listField = "list"

// listParameter returns the suffix for a URL from which the user returns to this list.
func (q ItemQuery) listParameter() string {
	if list, ok := strings.CutPrefix(q.parameters(), "&"); ok {
		return "&" + listField + "=" + url.QueryEscape(list)
	}
	return ""
}

// OriginList returns the list that a request came from. It is parsed so that it can't add other parameters to a redirect.
func OriginList(request url.Values) ItemQuery {
	values, err := url.ParseQuery(request.Get(listField))
	if q, ok := ParseItemQuery(values); ok && err == nil {
		return q
	}
	return ItemQuery{}
}

// noun returns what the query's tab lists, in the singular.
func (q ItemQuery) noun() string {
	if q.State == recipes.ItemDead {
		return "dead letter"
	}
	return strings.TrimSpace(string(q.State) + " item")
}

func (q ItemQuery) searchLabel() string {
	if q.SeesValues {
		return "Search by ID, value or error"
	}
	return "Search by ID"
}
