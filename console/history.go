package console

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/labstack/echo/v4"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/console/internal/history"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/console/internal/ui"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/input/parse"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

const (
	// maxPageSize is the default and maximum number of holds or audit entries in a response.
	maxPageSize = 1000
	// historyTimeout limits a query of the history database.
	historyTimeout = 30 * time.Second

	expectedKinds = "expected a kind, such as lock, or a comma-separated list of kinds"
)

// errHistoryDisabled is the response to history requests if there is no history database.
var errHistoryDisabled = echo.NewHTTPError(http.StatusNotFound, "This console does not record history. To enable history, start it with --record.")

// historyPage shows the history of one object.
func (c *Console) historyPage(ec echo.Context) error {
	if c.opts.Record == nil {
		return errHistoryDisabled
	}
	v, err := parseObjectView(ec)
	if err != nil {
		return err
	}
	from, err := parseCursor(ec)
	if err != nil {
		return err
	}
	user, r := principalOf(ec), c.renderer(ec)
	page := ui.HistoryPage{Continued: from.Read > 0}
	page.Requested, err = parsePeriod(ec.QueryParam, r.Now)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ec.Request().Context(), historyTimeout)
	defer cancel()
	source, q := c.historyFor(user), c.objectQuery(v)
	if key := ec.QueryParam("hold"); key != "" {
		page.Selected, err = findHold(ctx, source, q, key)
		if err != nil {
			return err
		}
		page.Requested = cmp.Or(page.Requested, history.Extent(page.Selected, r.Now).Scale(2))
	}
	page.Object, err = history.ReadObject(ctx, source, q, page.Requested, from, r.Now)
	if err != nil {
		return historyError(err)
	}
	backend, _ := user.pages.Model.Backend(v.Backend)
	page.Backend, err = c.readBackendPast(ctx, user, backend, page.Period, r.Now)
	if err != nil {
		return historyError(err)
	}
	return writePage(ec, http.StatusOK, r.History(v, page))
}

// findHold returns the hold that a link refers to.
func findHold(ctx context.Context, source record.Source, q record.Query, text string) (*recipes.HoldRecord, error) {
	key, ok := history.ParseHoldKey(text)
	if !ok {
		return nil, badParameter("hold", text, "expected the value from a link in a timeline")
	}
	h, err := history.FindHold(ctx, source, q, key)
	switch {
	case err != nil:
		return nil, historyError(err)
	case h == nil:
		return nil, echo.NewHTTPError(http.StatusNotFound, "This hold is not in the history. A retention limit may have deleted it.")
	}
	return h, nil
}

// objectQuery returns the query that selects the view's object in the history database.
func (c *Console) objectQuery(v ui.View) record.Query {
	return record.Query{Name: v.Object.Name, Kinds: []recipes.Kind{v.Object.Kind.Family()}, Backend: c.names.recorded(v.Backend)}
}

func parseCursor(ec echo.Context) (history.Cursor, error) {
	cursor, err := history.ParseCursor(ec.QueryParam("cursor"))
	if err != nil {
		return cursor, badParameter("cursor", ec.QueryParam("cursor"), "expected a cursor from a previous response")
	}
	return cursor, nil
}

// apiHistory responds with a statejson.History.
func (c *Console) apiHistory(ec echo.Context) error {
	if c.opts.Record == nil {
		return errHistoryDisabled
	}
	source, values := c.historyFor(principalOf(ec)), ec.QueryParams()
	q, err := c.parseHistoryQuery(ec, "limit", "cursor", "acts", "action")
	if err != nil {
		return err
	}
	limit, acts := maxPageSize, false
	if text := values.Get("limit"); text != "" {
		if limit, err = parse.IntBetween(text, 1, maxPageSize); err != nil {
			return badParameter("limit", text, err.Error())
		}
	}
	if text := values.Get("acts"); text != "" {
		if acts, err = parse.Bool(text); err != nil {
			return badParameter("acts", text, err.Error())
		}
	}
	if !acts && len(q.Actions) > 0 {
		return badParameter("action", values.Get("action"), "only audit entries have an action, so add acts=true")
	}
	from, err := parseCursor(ec)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ec.Request().Context(), historyTimeout)
	defer cancel()
	var page statejson.History
	if acts {
		page.Acts = new([]statejson.Act)
		*page.Acts, page.Next, err = history.ReadActs(ctx, source, q, from, limit, func(a record.Act) statejson.Act {
			a.Backend = c.names.displayed(a.Backend)
			return statejson.NewAct(a)
		})
	} else {
		page.Holds = new([]statejson.Hold)
		*page.Holds, page.Next, err = history.ReadHolds(ctx, source, q, from, limit, func(h record.Hold) statejson.Hold {
			h.Backend = c.names.displayed(h.Backend)
			return statejson.NewHold(h)
		})
	}
	if err != nil {
		return historyError(err)
	}
	return writeJSON(ec, page)
}

// apiStats responds with a statejson.Stats.
func (c *Console) apiStats(ec echo.Context) error {
	if c.opts.Record == nil {
		return errHistoryDisabled
	}
	q, err := c.parseHistoryQuery(ec)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ec.Request().Context(), historyTimeout)
	defer cancel()
	stats, err := c.historyFor(principalOf(ec)).Stats(ctx, q)
	if err != nil {
		return historyError(err)
	}
	for i := range stats.Names {
		stats.Names[i].Backend = c.names.displayed(stats.Names[i].Backend)
	}
	return writeJSON(ec, statejson.NewStats(stats))
}

// parseHistoryQuery parses the filter parameters of /api/history and /api/stats; extra lists the caller's other
// parameters. It rejects unknown parameters, because a misspelled filter would select everything. It also rejects a
// query that includes objects that the user may not see.
func (c *Console) parseHistoryQuery(ec echo.Context, extra ...string) (q record.Query, err error) {
	values := ec.QueryParams()
	known := append([]string{"name", "prefix", "kind", "backend", "user", "since", "until"}, extra...)
	for name := range values {
		if !slices.Contains(known, name) {
			return q, echo.NewHTTPError(http.StatusBadRequest, fmt.Sprintf("Unknown parameter “%s”. Valid parameters: %s.", human.Escape(name, 100), strings.Join(known, ", ")))
		}
	}
	backend := c.names.requested(values.Get("backend"), ec.Request().Header.Get(BackendURLHeader))
	q = record.Query{Name: values.Get("name"), Prefix: values.Get("prefix"), User: values.Get("user"), Backend: c.names.recorded(backend)}
	if action := values.Get("action"); action != "" {
		q.Actions = []recipes.Action{recipes.Action(action)}
	}
	for _, list := range values["kind"] {
		kinds, err := parse.List(list)
		if err != nil || slices.ContainsFunc(kinds, func(kind string) bool { return len(kind) > live.MaxKind }) {
			return q, badParameter("kind", list, expectedKinds)
		}
		for _, kind := range kinds {
			q.Kinds = append(q.Kinds, recipes.Kind(kind))
		}
	}
	if err := parseTimes(values.Get, c.opts.Now(), map[string]*time.Time{"since": &q.Since, "until": &q.Until}); err != nil {
		return q, err
	}
	if !q.Until.IsZero() && !q.Since.Before(q.Until) {
		return q, emptyPeriod(values.Get("until"), q.Since, q.Until)
	}
	if user := principalOf(ec); !user.mayQuery(c.names.resolve(backend), q) {
		return q, echo.NewHTTPError(http.StatusForbidden, "The query includes objects that you do not have permission to see. "+
			"Narrow it to a name, or to a prefix and a backend (lockctl history: NAME, --prefix, --backend; HTTP API: name=, prefix=, backend=).")
	}
	return q, c.checkHistoryKinds(ec, q)
}

// checkHistoryKinds applies checkKind to the kinds of a query that the user is allowed to run.
func (c *Console) checkHistoryKinds(ec echo.Context, q record.Query) error {
	ctx, cancel := context.WithTimeout(ec.Request().Context(), historyTimeout)
	defer cancel()
	source, probe := c.historyFor(principalOf(ec)), q
	selects := func(kind recipes.Kind) bool { // the caller's own query reports database errors
		probe.Kinds, probe.Limit = []recipes.Kind{kind}, 1
		for _, err := range source.Holds(ctx, probe) {
			return err == nil
		}
		for _, err := range source.Acts(ctx, probe) {
			return err == nil
		}
		return false
	}
	for _, kind := range q.Kinds {
		if err := checkKind(kind, selects); err != nil {
			return err
		}
	}
	return nil
}

// mayQuery reports whether the principal may see everything that a query selects on a backend ("" for all).
func (p principal) mayQuery(backend string, q record.Query) bool {
	if slices.Equal(q.Actions, []recipes.Action{recipes.ActGap}) { // a gap has no name, and concerns every object
		return p.rights.MayIn(access.See, backend)
	}
	if q.Name != "" {
		return p.may(access.See, backend, q.Name)
	}
	return p.mayAll(access.See, backend, q.Prefix)
}

func badParameter(name, value, problem string) error {
	return echo.NewHTTPError(http.StatusBadRequest, fmt.Sprintf("Invalid %s “%s”: %s.", name, human.Escape(value, 100), problem))
}

func historyError(err error) error {
	problem := err.Error()
	if errors.Is(err, context.DeadlineExceeded) {
		problem = "the query timed out; narrow it, for example with since=24h"
	}
	return echo.NewHTTPError(http.StatusServiceUnavailable, "Cannot read the history database: "+human.Escape(problem, 300))
}

// writeJSON responds with one line of JSON.
func writeJSON(ec echo.Context, response any) error {
	data, err := json.Marshal(response)
	if err != nil {
		return err
	}
	return ec.JSONBlob(http.StatusOK, append(data, '\n'))
}

// backendNames translates between the names that backends have in the console and in the history database.
type backendNames struct {
	model      *live.Model
	backends   []Backend
	toRecorded map[string]string // by name and by former name
	renamed    map[string]string // the names of the backends that have a former name, by recorded name
}

func newBackendNames(backends []Backend, model *live.Model) backendNames {
	n := backendNames{model, slices.Clone(backends), map[string]string{}, map[string]string{}}
	for _, b := range backends {
		n.toRecorded[b.Name] = b.recordedName()
	}
	for _, b := range backends {
		if b.Former != "" {
			n.renamed[b.recordedName()], n.toRecorded[b.Former] = b.Name, cmp.Or(n.toRecorded[b.Former], b.recordedName())
		}
	}
	return n
}

// BackendURLHeader is the request header that distinguishes backends whose [Backend.Address] is the history API's backend
// parameter. It lists percent-encoded candidates for [Backend.Identity] and [Backend.URL], separated by spaces. It is not a
// parameter, because earlier releases reject unknown parameters.
const BackendURLHeader = "Lockctl-Backend-Url"

// requested translates a backend's URL or address to its name in the console. It returns any other name unchanged.
// header is the value of BackendURLHeader.
func (n backendNames) requested(name, header string) string {
	if name == "" || n.toRecorded[name] != "" {
		return name
	}
	for escaped := range strings.FieldsSeq(header) {
		if i := slices.IndexFunc(n.backends, func(b Backend) bool { return url.QueryEscape(b.Identity) == escaped }); i >= 0 {
			return n.backends[i].Name
		}
	}
	hasURL := func(b Backend) bool { return b.URL == name }
	hasAddress := func(b Backend) bool { return b.Address == name }
	if slices.ContainsFunc(n.backends, hasAddress) {
		for escaped := range strings.FieldsSeq(header) {
			candidate, _ := url.QueryUnescape(escaped)
			name = cmp.Or(candidate, escaped)
			if slices.ContainsFunc(n.backends, hasURL) {
				break
			}
		}
	}
	for _, matches := range []func(Backend) bool{hasURL, func(b Backend) bool { return b.Recorded == name }, hasAddress} {
		if i := slices.IndexFunc(n.backends, matches); i >= 0 {
			return n.backends[i].Name
		}
	}
	return name
}

// recorded returns a backend's name in the database.
func (n backendNames) recorded(name string) string { return cmp.Or(n.toRecorded[name], name) }

// displayed returns the name under which the API reports a backend from the database.
func (n backendNames) displayed(recorded string) string { return cmp.Or(n.renamed[recorded], recorded) }

// resolve returns the console's name for a backend, given any of its names.
func (n backendNames) resolve(name string) string {
	for shown, recorded := range n.toRecorded {
		if recorded == name && n.toRecorded[name] == "" {
			return n.model.Canonical(shown)
		}
	}
	return n.model.Canonical(name)
}
