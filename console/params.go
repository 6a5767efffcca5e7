package console

import (
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/labstack/echo/v4"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/console/internal/action"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/input/parse"
	"github.com/lockctl/lockctl/internal/input/spelling"
	"github.com/lockctl/lockctl/recipes"
)

// A paramSpec describes the parameters that determine the result of a route or an action. Proxies and scripts add
// parameters of their own, so an unknown one is refused only if it was evidently meant to change the result.
type paramSpec struct {
	single     []string
	repeatable []string
	// mistaken maps unsupported names that users are likely to try to the parameter to use instead, or to "".
	mistaken map[string]string
}

// mistaking returns a copy of s in which names are mistakes for the parameter meant, which may be "".
func (s paramSpec) mistaking(meant string, names ...string) paramSpec {
	mistaken := map[string]string{}
	maps.Copy(mistaken, s.mistaken)
	for _, name := range names {
		mistaken[name] = meant
	}
	s.mistaken = mistaken
	return s
}

var (
	expiryNames = []string{"for", "until", "duration", "timeout", "ttl", "expires", "seconds", "minutes", "hours", "days"}
	itemNames   = []string{"item", "id", "ids", "item_id"}
	dryRunNames = []string{"preview", "dry-run", "dry_run", "dryrun"}

	listParams = paramSpec{single: []string{"q", "cluster", "backend"}, repeatable: []string{"kind"}}.
			mistaking("q", "name", "prefix", "search", "query", "filter").mistaking("kind", "type")
	backendParams = paramSpec{single: []string{"backend", "cluster"}} // see parseBackendFilter
	objectParams  = paramSpec{single: []string{"backend", "kind", "name", "error", "state", "q", "cursor"}}.
			mistaking("kind", "type").mistaking("q", "search", "query").mistaking("state", "tab")
	acknowledgeParams = paramSpec{single: []string{"do", "reason", "for", "hours"}, repeatable: []string{"id"}}.mistaking("for", expiryNames...)

	// queryParams holds the specs of GET routes by path. parseHistoryQuery also refuses all unknown parameters.
	queryParams = map[string]paramSpec{
		apiPath + "objects": listParams, apiPath + "locks": listParams,
		"/object": objectParams, "/lock": objectParams,
		"/item":        {single: []string{"backend", "name", "id"}},
		"/acknowledge": {repeatable: []string{"id"}},
		"/history": paramSpec{single: []string{"backend", "kind", "name", "since", "until", "at", "span", "cursor"}}.
			mistaking("since", "from", "start").mistaking("until", "to", "end").mistaking("kind", "type"),
		apiPath + "problems": paramSpec{single: []string{"prefix", "cluster", "backend"}}.
			mistaking("prefix", "name", "q").mistaking("", "kind", "rule", "severity"),
		apiPath + "history": {
			single: []string{"name", "prefix", "backend", "user", "since", "until", "limit", "cursor", "acts"}, repeatable: []string{"kind"},
		},
		apiPath + "stats": {single: []string{"name", "prefix", "backend", "user", "since", "until"}, repeatable: []string{"kind"}},
	}
)

func (s paramSpec) names() []string { return slices.Concat(s.single, s.repeatable) }

// meant reports whether an unknown name is a mistake, and for which parameter, if any.
func (s paramSpec) meant(name string) (meant string, mistake bool) {
	name = strings.TrimSuffix(strings.ToLower(strings.Trim(name, " ?-")), "[]")
	for _, known := range s.names() {
		// Too many unrelated words are one edit away from a short name.
		if name == known || name == known+"s" || len(known) > 3 && spelling.Resembles(name, known) {
			return known, true
		}
	}
	meant, mistake = s.mistaken[name]
	return meant, mistake
}

// check returns the first parameter that would be ignored although it was meant to have an effect, and a message for
// the user. The message is "" if there is no such parameter.
func (s paramSpec) check(values url.Values) (name, message string) {
	for _, name := range slices.Sorted(maps.Keys(values)) {
		all := values[name]
		if slices.Contains(s.single, name) && slices.ContainsFunc(all, func(v string) bool { return v != all[0] }) {
			return name, fmt.Sprintf("The parameter “%s” has several values. Specify only one.", name)
		}
		if slices.Contains(s.names(), name) || strings.Join(all, "") == "" {
			continue
		}
		switch meant, mistake := s.meant(name); {
		case !mistake:
		case meant == "":
			return name, fmt.Sprintf("The parameter “%s” is not supported here. Valid parameters: %s.", human.Escape(name, 100), strings.Join(s.names(), ", "))
		case values.Get(meant) == "":
			return name, fmt.Sprintf("Unknown parameter “%s”. Use “%s” instead.", human.Escape(name, 100), meant)
		}
	}
	return "", ""
}

// encodingAdvice explains the two reasons why net/url refuses a parameter.
const encodingAdvice = "separate parameters with &, and write ; as %3B and % as %25"

// checkEncoding returns an error if net/url would drop a parameter that matters from a query.
func (s paramSpec) checkEncoding(query string) error {
	for pair := range strings.SplitSeq(query, "&") {
		if _, err := url.ParseQuery(pair); err == nil {
			continue
		}
		for part := range strings.SplitSeq(pair, ";") {
			name, _, _ := strings.Cut(part, "=")
			if _, matters := s.meant(name); matters {
				return badParameter("parameter", pair, encodingAdvice)
			}
		}
	}
	return nil
}

// checkQuery wraps the handler of a GET route, so that it refuses a query that it would misread.
func checkQuery(spec paramSpec, next echo.HandlerFunc) echo.HandlerFunc {
	return func(ec echo.Context) error {
		if err := spec.checkEncoding(ec.QueryString()); err != nil {
			return err
		}
		if _, message := spec.check(ec.QueryParams()); message != "" {
			return echo.NewHTTPError(http.StatusBadRequest, message)
		}
		return next(ec)
	}
}

// actionParams returns the spec of a request's action.
func actionParams(r *action.Request) paramSpec {
	a := r.Action
	s := paramSpec{single: append([]string{"do", "backend", "kind", "name", "reason"}, a.Params...)}
	switch {
	case slices.Contains(a.Params, "for"):
		s = s.mistaking("for", expiryNames...)
	case a.Permission == access.Configure: // the change is permanent
		s = s.mistaking("", expiryNames...)
	case a.SelectsItems: // without "item", it applies to all dead letters
		s.repeatable = []string{"item", "seen", "digest"}
		s = s.mistaking("item", itemNames...).mistaking("error", "last_error").mistaking("", "limit", "count", "q", "search")
	case r.Object.Kind == recipes.KindQueue: // it applies to the whole queue
		s = s.mistaking("", itemNames...)
	}
	return s
}

// checkActionForm returns an error if performing an action would ignore a part of its form.
func checkActionForm(r *action.Request) *action.Error {
	for field := range r.Form {
		if !slices.Contains(dryRunNames, strings.ToLower(field)) {
			continue
		}
		text := r.Form.Get(field)
		if on, err := parse.Bool(text); (on || err != nil) && (text != "" || field != "preview") { // see submitAction
			return &action.Error{Code: action.Invalid, Field: field, Message: fmt.Sprintf("Dry runs are not supported. To perform the action, omit “%s”.", field)}
		}
	}
	if field, message := actionParams(r).check(r.Form); message != "" {
		return &action.Error{Code: action.Invalid, Field: human.Escape(field, 100), Message: message}
	}
	return nil
}

// checkKind returns an error if kind is a built-in kind in the wrong case or in the plural. Applications can define
// kinds with such names, so it refuses only a kind that selects nothing where the built-in kind selects something.
func checkKind(kind recipes.Kind, selects func(recipes.Kind) bool) error {
	lower := recipes.Kind(strings.ToLower(string(kind)))
	for _, known := range recipes.Kinds() {
		if kind != known && (lower == known || lower == known+"s" || lower == known+"es") && !selects(kind) && selects(known) {
			return badParameter("kind", string(kind), fmt.Sprintf("use “%s”", known))
		}
	}
	return nil
}

// wantsPretty reports whether a request asks for indented JSON. The parameter needs no value.
func wantsPretty(ec echo.Context) bool {
	on, err := parse.Bool(ec.QueryParam("pretty"))
	return ec.QueryParams().Has("pretty") && (on || err != nil)
}
