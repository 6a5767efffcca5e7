package console

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/labstack/echo/v4"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
)

const (
	// judgePause is the shortest time between two looks at what has changed.
	judgePause = time.Second
	// judgeFirstPause replaces it until a backend has been read, because the list of problems is unknown until then.
	judgeFirstPause = 10 * time.Millisecond
	// judgeEvery is the longest: a timer stands still while the machine sleeps, and does not know when its clock is set.
	judgeEvery = time.Minute
)

// Problems is the response of /api/problems. Future versions may add fields, but will not rename a field or change its
// meaning.
type Problems struct {
	Now      time.Time          `json:"now"` // the current time by the console's clock
	Backends []BackendStatus    `json:"backends"`
	Problems []problems.Problem `json:"problems"` // sorted with the most urgent first
	// Unknown lists the reasons why Problems may be incomplete, for example just after startup. An empty Problems means
	// that nothing is wrong only if Unknown is empty and all Backends are live.
	Unknown []string `json:"unknown,omitempty"`
}

// A judge holds the main hub's picture against the rules, and tells all hubs.
type judge struct {
	hub   *hub // the main one
	rules []problems.Rule
	tell  func([]problems.Change)
	pause time.Duration
	// discreet has the monitor see redacted objects only, because all visitors and receivers share its problems. See withError.
	discreet bool
	// patience is for how long it lets the record catch up, see recallAfter.
	patience time.Duration
	heard    chan struct{} // says that there is something to look at that the hub does not know

	resolve chan struct{} // says that there are resolutions to store

	when map[string]problems.Condition // of the rules

	mu       sync.Mutex
	monitor  *problems.Monitor
	hubs     []*hub // those that are told
	verdict  verdict
	revision uint64                          // of the monitor's list in the verdict
	looks    map[string]time.Time            // by backend, since when it was looked at
	terms    map[string][]recipes.HoldRecord // by backend, the latest of elections from before, until it was looked at
	elected  map[matter]time.Time            // when those terms began; the keys have no rule
	expected time.Time                       // since when the monitor knows what is to exist; zero before
	opened   map[matter]time.Time            // since when this console has seen each problem
	acks     map[matter]*acknowledged
	resolved []resolution    // acknowledgements that have ended with their problems, until that is stored
	stirred  bool            // acks have changed
	expires  time.Time       // when the first of the acknowledgements in the verdict does; zero for none
	quiet    map[string]bool // the IDs of the problems that it has as acknowledged

	restoring map[string]bool // the backends whose history the monitor has not received yet
}

func newJudge(h *hub, o Options) *judge {
	j := &judge{
		hub: h, rules: o.Rules, tell: o.OnProblem, pause: judgePause, patience: recallAfter, heard: make(chan struct{}, 1), when: map[string]problems.Condition{},
		monitor: problems.NewMonitor(o.Rules), looks: map[string]time.Time{}, terms: map[string][]recipes.HoldRecord{},
		acks: map[matter]*acknowledged{}, opened: map[matter]time.Time{}, elected: map[matter]time.Time{}, resolve: make(chan struct{}, 1),
	}
	for _, r := range o.Rules {
		j.when[r.ID] = r.When
	}
	j.restoring = map[string]bool{}
	if o.Record != nil && slices.ContainsFunc(o.Rules, needsHistory) {
		for _, b := range h.backends {
			j.restoring[b.name] = true
		}
	}
	j.verdict.blind, j.discreet, h.heardActs = true, o.Access != nil, j.heardActs
	if j.discreet {
		h.quoting = quotingRules(o.Rules)
	}
	j.join(h)
	return j
}

// join has the judge tell a hub what it finds, from now on until the hub leaves.
func (j *judge) join(h *hub) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.hubs = append(j.hubs, h)
	h.heed(j.verdict)
}

func (j *judge) leave(h *hub) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.hubs = slices.DeleteFunc(j.hubs, func(other *hub) bool { return other == h })
}

// run follows the hub until the context ends.
func (j *judge) run(ctx context.Context) {
	var following sync.WaitGroup
	following.Go(func() { j.followAll(ctx) })
	defer following.Wait()
	revision := uint64(0)
	for {
		news := j.hub.news(revision, judged)
		revision = news.revision
		if changes := j.look(news); len(changes) > 0 && j.tell != nil {
			j.tell(changes)
		}
		pause := j.pause
		if knownBackends(news.backends) == 0 {
			pause = min(pause, judgeFirstPause)
		}
		if j.await(ctx, news.changed); retry.Sleep(ctx, pause) != nil {
			return
		}
	}
}

// await waits until something has changed, or has to be looked at again.
func (j *judge) await(ctx context.Context, changed <-chan struct{}) {
	j.mu.Lock()
	next, ok := j.monitor.Next()
	if !j.expires.IsZero() && (!ok || j.expires.Before(next)) {
		next, ok = j.expires, true
	}
	j.mu.Unlock()
	wait := judgeEvery
	if ok {
		wait = min(wait, next.Sub(j.hub.now()))
	}
	timer := time.NewTimer(wait)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-changed:
	case <-j.heard:
	case <-timer.C:
	}
}

// judged reports whether an object can be a problem.
func judged(o recipes.Object) bool { return isLock(o.Kind) || o.Kind == recipes.KindQueue }

// look takes in what has changed, and says what has become of it.
func (j *judge) look(n news) []problems.Change {
	j.mu.Lock()
	defer j.mu.Unlock()
	now := j.hub.now()
	objects := func() {
		for _, c := range n.cards {
			o := c.object
			if j.discreet {
				o = redactObject(o)
			}
			j.monitor.Object(source(*c.backend), o, c.stale, now)
		}
	}
	if n.whole {
		j.monitor.Resync(now, objects)
	} else {
		objects()
	}
	for _, b := range n.backends {
		away := b.Since
		if b.State == stateLive {
			away = time.Time{}
			if _, ok := j.looks[b.Name]; !ok {
				j.looks[b.Name] = now
			}
		}
		j.monitor.Backend(source(b), away, b.Error, now)
	}
	j.remind(n.backends, now)
	changes := j.monitor.Advance(now)
	j.close(changes, now)
	return j.inform(changes, len(unknown(n.backends)) > 0 || len(j.restoring) > 0 || len(j.monitor.Undecided(now)) > 0, now)
}

// remind tells the monitor of what the picture lacks, when it has seen what there is.
func (j *judge) remind(backends []backendView, now time.Time) {
	for _, b := range backends {
		if terms, ok := j.terms[b.Name]; ok && !j.looks[b.Name].IsZero() {
			for _, h := range terms {
				j.monitor.Remember(source(b), h, now)
			}
			delete(j.terms, b.Name)
			delete(j.restoring, b.Name)
		}
	}
	if j.expected.IsZero() && len(j.looks) == len(backends) {
		j.expected = now
		j.monitor.Expect(source(backends[0]), now)
	}
}

// remember takes the latest terms of elections on a backend that are known from before.
func (j *judge) remember(backend string, terms []recipes.HoldRecord) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.terms[backend] = terms
	for _, h := range terms {
		j.elected[matter{backend, h.Name, "", recipes.KindLock}] = h.Granted.At
	}
	j.stirred = true
	j.wake()
}

// inform tells all hubs what is wrong, if that is something else than before. It returns what is to be told to others.
func (j *judge) inform(changes []problems.Change, blind bool, now time.Time) []problems.Change {
	expired := !j.expires.IsZero() && !j.expires.After(now)
	if len(changes) == 0 && j.monitor.Revision() == j.revision && blind == j.verdict.blind && !j.stirred && !expired {
		return nil
	}
	j.stirred = false
	return j.hush(changes, j.show(blind, now))
}

// show has all hubs show what is wrong, and returns it.
func (j *judge) show(blind bool, now time.Time) []problems.Problem {
	found := j.monitor.Problems()
	j.expires, j.revision = j.review(found, now), j.monitor.Revision()
	j.verdict = newVerdict(found, j.when, blind)
	for _, h := range j.hubs {
		h.heed(j.verdict)
	}
	return found
}

func source(b backendView) problems.Source { return problems.Source{Name: b.Name, Engine: b.Engine} }

// found is what is wrong now.
func (j *judge) found() []problems.Problem { return j.assess().found }

// wake has the judge look.
func (j *judge) wake() {
	select {
	case j.heard <- struct{}{}:
	default: // it has not looked yet since the last time
	}
}

// news is what has changed since a revision.
type news struct {
	revision uint64
	whole    bool // cards are all that there is
	cards    []*card
	backends []backendView
	changed  <-chan struct{} // closed with the next change
}

// news returns what has changed of the objects that are wanted, the latest first, also what is gone.
func (h *hub) news(revision uint64, wanted func(recipes.Object) bool) news {
	h.mu.Lock()
	defer h.mu.Unlock()
	n := news{revision: h.revision, whole: revision < h.floor, backends: h.views(), changed: h.changed}
	for e := h.order.Back(); e != nil; e = e.Prev() {
		c := e.Value.(*slot).card
		if c.revision <= revision && !n.whole {
			break
		}
		if wanted(c.object) {
			n.cards = append(n.cards, c)
		}
	}
	return n
}

// cardOf returns the card of a problem's object, nil if the hub has none.
func (h *hub) cardOf(p problems.Problem) *card {
	h.mu.Lock()
	defer h.mu.Unlock()
	if s := h.slots[cardKey(p.Backend, recipes.Object{Kind: recipes.Kind(p.Kind), Name: p.Name})]; s != nil {
		return s.card
	}
	return nil
}

// problems is the handler of /api/problems.
func (c *Console) problems(ec echo.Context) error {
	prefix := ec.QueryParam("prefix")
	hub := c.visitor(ec).hub
	answer := Problems{Now: hub.now().UTC(), Backends: statuses(hub.states()), Problems: []problems.Problem{}}
	now := c.judge.assess()
	answer.Unknown = now.unknown(hub, prefix)
	for _, p := range now.found {
		if strings.HasPrefix(p.Name, prefix) && hub.shows(p) {
			answer.Problems = append(answer.Problems, withError(p, hub.cardOf(p)))
		}
	}
	if _, pretty := ec.QueryParams()["pretty"]; pretty {
		return ec.JSONPretty(http.StatusOK, answer, "  ")
	}
	return ec.JSON(http.StatusOK, answer)
}

var problemsMetric = prometheus.NewDesc("lockctl_problems",
	"Number of unacknowledged problems by rule. To list them, use /api/problems or \"lockctl problems --console\".",
	[]string{"backend", "rule", "severity"}, nil)

// Describe implements prometheus.Collector.
func (j *judge) Describe(ch chan<- *prometheus.Desc) { ch <- problemsMetric }

// Collect implements prometheus.Collector.
func (j *judge) Collect(ch chan<- prometheus.Metric) {
	type series struct{ backend, rule, severity string }
	counts, now := map[series]int{}, j.assess()
	for _, b := range j.hub.states() {
		for _, r := range j.rules {
			if !r.Off && now.complete(b.Name, r) {
				counts[series{b.Name, r.ID, string(r.Severity)}] = 0
			}
		}
	}
	for _, p := range now.found {
		if p.Acknowledged == nil {
			counts[series{p.Backend, p.Rule, string(p.Severity)}]++
		}
	}
	for s, n := range counts {
		gauge(ch, problemsMetric, float64(n), s.backend, s.rule, s.severity)
	}
}
