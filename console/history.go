package console

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/labstack/echo/v4"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/when"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

const (
	// maxPage is how many holds or acts an answer has at the most, and has if the request does not say how many.
	maxPage = 1000
	// recordPatience is how long the record may take for an answer.
	recordPatience = 30 * time.Second
)

// errNoRecord is the answer of a console that has no record.
var errNoRecord = echo.NewHTTPError(http.StatusNotFound, "This console does not record history. To enable history, start it with --record.")

// history is the handler of /api/history. It answers with a statejson.History.
func (c *Console) history(ec echo.Context) error {
	if c.opts.Record == nil {
		return errNoRecord
	}
	source, values := c.historyFor(c.visitor(ec)), ec.QueryParams()
	q, err := c.recordQuery(ec, "limit", "cursor", "acts")
	if err != nil {
		return err
	}
	limit, acts := maxPage, false
	if text := values.Get("limit"); text != "" {
		if limit, err = strconv.Atoi(text); err != nil || limit < 1 || limit > maxPage {
			return badParameter("limit", text, fmt.Sprintf("expected a number from 1 to %d", maxPage))
		}
	}
	if text := values.Get("acts"); text != "" {
		if acts, err = strconv.ParseBool(text); err != nil {
			return badParameter("acts", text, "expected true or false")
		}
	}
	from, err := readCursor(values.Get("cursor"))
	if err != nil {
		return badParameter("cursor", values.Get("cursor"), "expected a cursor from a previous response")
	}
	ctx, cancel := context.WithTimeout(ec.Request().Context(), recordPatience)
	defer cancel()
	var page statejson.History
	if acts {
		page.Acts, page.Next, err = pastActs(ctx, source, q, from, limit, func(a record.Act) statejson.Act {
			a.Backend = c.given(a.Backend)
			return statejson.NewAct(a)
		})
	} else {
		page.Holds, page.Next, err = pastHolds(ctx, source, q, from, limit, func(h record.Hold) statejson.Hold {
			h.Backend = c.given(h.Backend)
			return statejson.NewHold(h)
		})
	}
	if err != nil {
		return unreadable(err)
	}
	return answerJSON(ec, page)
}

// pastHolds reads a page of holds.
func pastHolds[J any](ctx context.Context, s record.Source, q record.Query, from cursor, limit int, form func(record.Hold) J) (*[]J, string, error) {
	read := func(q record.Query) iter.Seq2[record.Hold, error] { return s.Holds(ctx, q) }
	return readPage(q, from, limit, read, func(h record.Hold) time.Time { return statejson.Begun(h.HoldRecord) }, form)
}

// pastActs reads a page of acts.
func pastActs[J any](ctx context.Context, s record.Source, q record.Query, from cursor, limit int, form func(record.Act) J) (*[]J, string, error) {
	read := func(q record.Query) iter.Seq2[record.Act, error] { return s.Acts(ctx, q) }
	return readPage(q, from, limit, read, func(a record.Act) time.Time { return a.At }, form)
}

// stats is the handler of /api/stats. It answers with a statejson.Stats.
func (c *Console) stats(ec echo.Context) error {
	if c.opts.Record == nil {
		return errNoRecord
	}
	q, err := c.recordQuery(ec)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ec.Request().Context(), recordPatience)
	defer cancel()
	stats, err := c.historyFor(c.visitor(ec)).Stats(ctx, q)
	if err != nil {
		return unreadable(err)
	}
	for i := range stats.Names {
		stats.Names[i].Backend = c.given(stats.Names[i].Backend)
	}
	return answerJSON(ec, statejson.NewStats(stats))
}

// recordQuery reads what both of them are asked for. Other parameters than these and more are refused: one with a slip in
// its name would select everything. So is what the visitor may not see all of.
func (c *Console) recordQuery(ec echo.Context, more ...string) (q record.Query, err error) {
	values := ec.QueryParams()
	known := append([]string{"name", "prefix", "kind", "backend", "user", "since", "until"}, more...)
	for name := range values {
		if !slices.Contains(known, name) {
			return q, echo.NewHTTPError(http.StatusBadRequest, fmt.Sprintf("Unknown parameter “%s”. Valid parameters: %s.", escape(name, 100), strings.Join(known, ", ")))
		}
	}
	q = record.Query{Name: values.Get("name"), Prefix: values.Get("prefix"), User: values.Get("user"), Backend: c.recorded(values.Get("backend"))}
	for _, list := range values["kind"] {
		for kind := range strings.SplitSeq(list, ",") {
			if kind == "" || len(kind) > maxKind {
				return q, badParameter("kind", list, "expected a kind, such as lock, or a comma-separated list of kinds")
			}
			q.Kinds = append(q.Kinds, recipes.Kind(kind))
		}
	}
	for name, at := range map[string]*time.Time{"since": &q.Since, "until": &q.Until} {
		if text := values.Get(name); text != "" {
			if *at, err = when.Parse(text, c.hub.now().UTC()); err != nil {
				return q, badParameter(name, text, "expected a time, such as 24h or 2026-12-01T03:00:00Z")
			}
		}
	}
	if !q.Until.IsZero() && !q.Since.Before(q.Until) {
		return q, badParameter("until", values.Get("until"), "it must be later than “since”")
	}
	if v := c.visitor(ec); !v.mayRecall(c.named(values.Get("backend")), q) {
		return q, echo.NewHTTPError(http.StatusForbidden, "The query includes objects that you do not have permission to see. Narrow it with name=, or with prefix= and backend=.")
	}
	return q, nil
}

// mayRecall reports whether the visitor may see all that a query selects from the record of a backend, "" being all.
func (v visitor) mayRecall(backend string, q record.Query) bool {
	if q.Name != "" {
		return v.may(access.See, backend, q.Name)
	}
	return v.mayAll(access.See, backend, q.Prefix)
}

// named is what the console calls a backend that is called so here or in the record.
func (c *Console) named(name string) string {
	for shown, recorded := range c.recordNames {
		if recorded == name && c.recordNames[name] == "" {
			return c.hub.canonical(shown)
		}
	}
	return c.hub.canonical(name)
}

// recorded is what the record calls a backend that the console calls so.
func (c *Console) recorded(name string) string {
	return cmp.Or(c.recordNames[name], name)
}

// given is the name that somebody gave to a backend that the record calls so, or else that.
func (c *Console) given(recorded string) string {
	return cmp.Or(c.givenNames[recorded], recorded)
}

func badParameter(name, value, problem string) error {
	return echo.NewHTTPError(http.StatusBadRequest, fmt.Sprintf("Invalid %s “%s”: %s.", name, escape(value, 100), problem))
}

func unreadable(err error) error {
	problem := err.Error()
	if errors.Is(err, context.DeadlineExceeded) {
		problem = "the query timed out; narrow it, for example with since=24h"
	}
	return echo.NewHTTPError(http.StatusServiceUnavailable, "Cannot read the history database: "+escape(problem, 300))
}

// answerJSON answers with one line of JSON.
func answerJSON(ec echo.Context, answer any) error {
	data, err := json.Marshal(answer)
	if err != nil {
		return err
	}
	return ec.JSONBlob(http.StatusOK, append(data, '\n'))
}

// A cursor is how far a list was read: up to what has begun at a moment, and so many of those.
type cursor struct {
	At   time.Time
	Read int
}

func (c cursor) String() string {
	return base64.RawURLEncoding.EncodeToString([]byte(c.At.UTC().Format(time.RFC3339Nano) + " " + strconv.Itoa(c.Read)))
}

// readCursor reads a cursor. "" is the beginning of a list.
func readCursor(text string) (c cursor, err error) {
	if text == "" {
		return c, nil
	}
	data, err := base64.RawURLEncoding.DecodeString(text)
	at, read, _ := strings.Cut(string(data), " ")
	if err == nil {
		c.At, err = time.Parse(time.RFC3339Nano, at)
	}
	if err == nil {
		c.Read, err = strconv.Atoi(read)
	}
	if err == nil && c.Read < 1 {
		err = errors.New("the cursor's offset is not positive")
	}
	return c, err
}

// readPage reads up to limit elements behind a cursor, and returns the cursor for the next ones if there are more.
func readPage[T, J any](
	q record.Query, from cursor, limit int, read func(record.Query) iter.Seq2[T, error], begun func(T) time.Time, form func(T) J,
) (*[]J, string, error) {
	page, reached := make([]J, 0), from
	skip := from.Read
	if q.Limit = limit + 1 + skip; skip > 0 {
		q.Until = from.At
	}
	for one, err := range read(q) {
		if err != nil {
			return nil, "", err
		}
		at := begun(one)
		if skip > 0 && at.Equal(from.At) { // it was on the page before
			skip--
			continue
		}
		if len(page) == limit {
			return &page, reached.String(), nil
		}
		if !at.Equal(reached.At) {
			reached = cursor{At: at}
		}
		reached.Read++
		page = append(page, form(one))
	}
	return &page, "", nil
}
