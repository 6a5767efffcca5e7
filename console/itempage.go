package console

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/labstack/echo/v4"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/internal/termtext"
	"github.com/lockctl/lockctl/recipes"
)

// itemPatience is how long the service may take to show an item.
const itemPatience = 10 * time.Second

// item is the address of an item's page.
func (s site) item(backend, queue, id string) string {
	return s.base + "/item?backend=" + url.QueryEscape(backend) + "&name=" + readable(queue) + "&id=" + url.QueryEscape(id)
}

// itemModel is the page of an item of a queue.
type itemModel struct {
	pageModel
	Queue    text
	Backend  backendView
	Object   string // the address of the queue's page
	ID       text
	Item     itemView
	Value    string
	Attempts []attemptView // that have failed, the latest first
	Refusal  string        // why no more is shown, "" if it is
	Command  string        // that shows it
}

// An attemptView is an attempt that has failed.
type attemptView struct {
	recipes.Failure
	Error  text
	Output string
}

// itemPage is the handler of an item's page. It asks the service, as the console keeps neither values nor errors of work.
func (c *Console) itemPage(ec echo.Context) error {
	who, backend, name, id := c.visitor(ec), ec.QueryParam("backend"), ec.QueryParam("name"), ec.QueryParam("id")
	b, ok := who.hub.backend(backend)
	if !ok || name == "" || len(name) > maxName || id == "" || len(id) > maxName || !who.may(access.See, backend, name) {
		return echo.NewHTTPError(http.StatusNotFound, "Item not found.")
	}
	queue := recipes.Object{Kind: recipes.KindQueue, Name: name}
	m := itemModel{
		pageModel: c.page(ec, "Item "+newText(id).Shown), Queue: newText(name), Backend: b, ID: newText(id),
		Object:  c.hub.site.object(b.Name, queue),
		Command: "lockctl queue show " + termtext.ShellWord(name) + " " + termtext.ShellWord(id),
	}
	if !who.may(access.SeeValues, b.Name, name) {
		m.Refusal = "The item's value and errors are hidden. " + who.refusal(access.SeeValues, b.Name, name)
		return answer(ec, http.StatusOK, itemPage(m))
	}
	ctx, cancel := context.WithTimeout(ec.Request().Context(), itemPatience)
	defer cancel()
	watcher, err := connected(ctx, c.services[b.Name].Client)
	if err != nil {
		return echo.NewHTTPError(http.StatusServiceUnavailable, "Cannot read the item: the console has not connected to its backend yet.")
	}
	client, ok := watcher.(*recipes.Client)
	if !ok {
		m.Refusal = "The console cannot read individual items from this backend."
		return answer(ec, http.StatusOK, itemPage(m))
	}
	q, err := recipes.NewQueue[json.RawMessage](client, name, nil)
	if err != nil {
		return echo.NewHTTPError(http.StatusNotFound, "Item not found.")
	}
	item, err := q.Item(ctx, id)
	switch {
	case errors.Is(err, recipes.ErrConflict), errors.Is(err, recipes.ErrInvalid):
		return echo.NewHTTPError(http.StatusNotFound, "This item is no longer in the queue. It was completed or removed.")
	case err != nil:
		return echo.NewHTTPError(http.StatusServiceUnavailable, "Cannot read the item: "+escape(err.Error(), 300))
	}
	m.Item, m.Value = newItemView(&item.ItemInfo, c.hub.now()), laidOut(item.Raw)
	for _, f := range slices.Backward(item.Failures) {
		m.Attempts = append(m.Attempts, attemptView{f, newText(f.Error), lines(f.Output)})
	}
	return answer(ec, http.StatusOK, itemPage(m))
}

// laidOut is JSON to be read, as much of it as a page shows.
func laidOut(value json.RawMessage) string {
	return clip(lines(string(termtext.Layout(value, utf8.UTFMax*(maxValue+1)))), maxValue)
}

// lines are the lines that others have written, made fit to be shown.
func lines(text string) string {
	all := strings.Split(strings.TrimRight(strings.ReplaceAll(text, "\r\n", "\n"), "\n"), "\n")
	for i, line := range all {
		all[i] = termtext.Escape(strings.ReplaceAll(line, "\t", "    "))
	}
	return strings.Join(all, "\n")
}
