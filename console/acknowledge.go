package console

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/labstack/echo/v4"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/internal/when"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
)

const (
	usualQuiet   = 4 * time.Hour
	longestQuiet = 30 * 24 * time.Hour
	// longestReason is in characters.
	longestReason = 200
	// clockSlack is by how much the clocks of consoles may differ.
	clockSlack = time.Minute
)

// A matter is what an acknowledgement is of. Consoles may call a service differently, so it is no problem's ID.
type matter struct {
	backend, name, rule string
	family              recipes.Kind
}

func matterOf(p problems.Problem) matter {
	return matter{p.Backend, p.Name, p.Rule, recipes.Kind(p.Kind).Family()}
}

// acknowledged is what is known of a matter: the latest that somebody has said of it.
type acknowledged struct {
	problems.Acknowledgement
	causes    []string // the IDs of what caused the problem then
	confirmed bool     // it is for the problem that is open now, see covers
	over      bool     // it was taken back, or the problem has ended
}

// heardActs takes in what people have done on a backend, in any order, also what was told before.
func (j *judge) heardActs(backend string, acts []recipes.Act) {
	j.mu.Lock()
	defer j.mu.Unlock()
	now, news := j.hub.now(), false
	for _, a := range acts {
		latest := a.At.Add(longestQuiet)
		if a.Do != recipes.ActAcknowledge && a.Do != recipes.ActUnacknowledge || latest.Before(now) {
			continue
		}
		m := matter{backend, a.Name, a.Part, a.Kind.Family()}
		if known, ok := j.acks[m]; ok && !a.At.After(known.At) {
			continue
		}
		until, err := time.Parse(time.RFC3339, a.After)
		if until.After(latest) {
			until = latest
		}
		j.acks[m] = &acknowledged{
			Acknowledgement: problems.Acknowledgement{By: a.By, Reason: a.Reason, At: a.At, Until: until}, causes: readCauses(a.Before), over: err != nil,
		}
		news = true
	}
	if news {
		j.stirred = true
		j.show(j.verdict.blind, now)
		j.wake()
	}
}

// review marks the problems that are acknowledged. It returns when the first of these times is over, zero for none. What was
// acknowledged comes back with the next hold, and when it had ended in between.
func (j *judge) review(found []problems.Problem, now time.Time) (next time.Time) {
	for i, p := range found {
		a, ok := j.acks[matterOf(p)]
		if !ok || a.over || !a.Until.After(now) || !j.covers(a, p) {
			continue
		}
		found[i].Acknowledged = new(a.Acknowledgement)
		if next.IsZero() || a.Until.Before(next) {
			next = a.Until
		}
	}
	return next
}

// close has acknowledgements end with their problems, and forgets those whose time is over.
func (j *judge) close(changes []problems.Change, now time.Time) {
	for _, c := range changes {
		m := matterOf(c.Problem)
		if c.Over.IsZero() {
			j.opened[m] = now
			continue
		}
		delete(j.opened, m)
		if a, ok := j.acks[m]; ok && !a.over {
			if a.over = true; a.Until.After(now) {
				j.queueResolution(c, a.At)
			}
		}
	}
	for m, a := range j.acks {
		if a.At.Add(longestQuiet).Before(now) { // nobody tells of it again with a time to come
			delete(j.acks, m)
		}
	}
}

// hush adds to what has begun or is over what was acknowledged, and what has come back.
func (j *judge) hush(changes []problems.Change, found []problems.Problem) []problems.Change {
	begun := map[string]int{}
	for i, c := range changes {
		if c.Over.IsZero() {
			begun[c.Problem.ID] = i
		}
	}
	quiet := map[string]bool{}
	for _, p := range found {
		is := p.Acknowledged != nil
		if is {
			quiet[p.ID] = true
		}
		if i, ok := begun[p.ID]; ok {
			changes[i].Problem = p
		} else if is != j.quiet[p.ID] {
			changes = append(changes, problems.Change{Problem: p})
		}
	}
	j.quiet = quiet
	return changes
}

// acknowledgeModel is the page of a problem that somebody may know of.
type acknowledgeModel struct {
	pageModel
	Need    needView
	IDs     []string
	Known   *problems.Acknowledgement
	Refusal string // why the visitor may not acknowledge it, "" if that is allowed
	Problem string // with what was sent
	Reason  string
}

// wanted are the problems that a request names, as far as they go on and the visitor may see them.
func (c *Console) wanted(ec echo.Context, ids []string) []problems.Problem {
	hub := c.visitor(ec).hub
	return slices.DeleteFunc(c.judge.found(), func(p problems.Problem) bool { return !slices.Contains(ids, p.ID) || !hub.shows(p) })
}

// acknowledgePage is the handler of the page that asks why a problem is known, and for how long.
func (c *Console) acknowledgePage(ec echo.Context) error {
	return c.askForReason(ec, http.StatusOK, c.wanted(ec, ec.QueryParams()["id"]), "")
}

func (c *Console) askForReason(ec echo.Context, code int, all []problems.Problem, problem string) error {
	if len(all) == 0 {
		return echo.NewHTTPError(http.StatusNotFound, "This problem has been resolved.")
	}
	m := acknowledgeModel{pageModel: c.page(ec, "Acknowledge"), Known: all[0].Acknowledged, Problem: problem, Reason: ec.FormValue("reason")}
	hub := c.visitor(ec).hub
	v := newVerdict(all, c.judge.when, false)
	need := slices.Concat(v.needs, v.known)[0]
	var about *card
	if at, ok := hub.backend(need.first().Backend); ok && need.first().Name != "" {
		about = hub.card(view{backend: at, object: need.object()})
	}
	m.Need = newNeedView(hub, need, about)
	for _, p := range all {
		m.IDs = append(m.IDs, p.ID)
		m.Refusal = cmp.Or(m.Refusal, c.visitor(ec).refusalToAcknowledge(p))
	}
	return answer(ec, code, acknowledgePage(m))
}

// mayAcknowledge reports whether the rights cover a problem. A backend's problem needs rights for all of its objects.
func mayAcknowledge(r access.Rights, p problems.Problem) bool {
	if p.Name == "" {
		return r.MayAll(access.Ask, p.Backend, "")
	}
	return r.May(access.Ask, p.Backend, p.Name)
}

// refusalToAcknowledge says why the visitor may not acknowledge a problem, or "".
func (v visitor) refusalToAcknowledge(p problems.Problem) string {
	if v.policy == nil && v.console.opts.AllowChanges || mayAcknowledge(v.rights, p) {
		return ""
	}
	return v.refusal(access.Ask, p.Backend, p.Name)
}

// acknowledge is the handler of the form.
func (c *Console) acknowledge(ec echo.Context) error {
	form, err := ec.FormParams()
	if err != nil {
		return echo.NewHTTPError(http.StatusBadRequest, "The request does not contain valid form data.")
	}
	all := c.wanted(ec, form["id"])
	v, now := c.visitor(ec), c.hub.now()
	for _, p := range all {
		if refusal := v.refusalToAcknowledge(p); refusal != "" {
			return echo.NewHTTPError(http.StatusForbidden, refusal)
		}
	}
	act := recipes.Act{Do: recipes.ActUnacknowledge, By: v.owner(), At: now.UTC()}
	if form.Get("do") != "back" {
		until, problem := quietUntil(form, now)
		act.Do, act.Reason, act.After = recipes.ActAcknowledge, clip(strings.TrimSpace(form.Get("reason")), longestReason), until.UTC().Format(time.RFC3339)
		if act.Reason == "" {
			problem = "Enter a reason. Other users will see it."
		}
		if problem != "" {
			return c.askForReason(ec, http.StatusBadRequest, all, problem)
		}
	}
	ctx, over, ok := c.acting.begin()
	if !ok {
		return echo.NewHTTPError(http.StatusServiceUnavailable, "The console is shutting down. Nothing was changed.")
	}
	defer over()
	ctx, cancel := context.WithTimeout(ctx, actPatience)
	defer cancel()
	for _, p := range all {
		act.Kind, act.Name, act.Part = recipes.Kind(p.Kind), p.Name, p.Rule
		if act.Do == recipes.ActAcknowledge {
			act.Before = c.judge.causes(p)
		}
		if a := p.Acknowledged; a != nil && !act.At.After(a.At) { // by another console's clock
			act.At = a.At.Add(time.Millisecond)
		}
		if err := c.noteAct(ctx, p.Backend, act); err != nil {
			return echo.NewHTTPError(http.StatusServiceUnavailable, "The acknowledgement could not be saved: "+escape(err.Error(), 300))
		}
		c.judge.heardActs(p.Backend, []recipes.Act{act})
	}
	return ec.Redirect(http.StatusSeeOther, v.hub.site.list())
}

// quietUntil reads until when a problem is not to be repeated, or says what is wrong with that.
func quietUntil(form url.Values, now time.Time) (until time.Time, problem string) {
	text := cmp.Or(form.Get("for"), when.Text(usualQuiet))
	if text == "hours" {
		text = form.Get("hours") + "h"
	}
	if d, ok := when.Duration(text); ok {
		until = now.Add(min(d, 2*longestQuiet))
	} else if t, err := time.Parse(time.RFC3339, text); err == nil {
		until = t
	}
	if !until.After(now) || until.After(now.Add(longestQuiet)) {
		return until, "Enter a duration of up to 30 days."
	}
	return until, ""
}

// A noter keeps what people do where a service can't: a record.Record.
type noter interface {
	Note(ctx context.Context, backend string, act recipes.Act, broken ...recipes.HoldRecord) error
}

// noteAct keeps what somebody has done, for this console when it is started again, and for others. Where neither the service
// nor a record can, nobody does.
func (c *Console) noteAct(ctx context.Context, backend string, act recipes.Act) error {
	service := c.services[backend]
	record, recorded := c.opts.Record.(noter)
	if act.Name == "" { // an unreachable backend
		return nil
	}
	if service.Act != nil && !service.LocksOnly {
		client, err := service.open(ctx, act.By)
		if err != nil {
			return err
		}
		defer func() { _ = client.Close() }() // what was noted stays so
		if client.Recipes != nil {
			return client.Recipes.NoteAct(ctx, act)
		}
	}
	if recorded {
		return record.Note(ctx, c.recorded(backend), act)
	}
	return nil
}
