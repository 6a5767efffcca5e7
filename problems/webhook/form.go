package webhook

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/lockctl/lockctl/problems"
)

// The forms of what is sent.
const (
	formJSON         = "json"
	formSlack        = "slack"
	formAlertmanager = "alertmanager"
)

// formOf is the form that a receiver takes, by its address.
func formOf(u *url.URL) string {
	switch {
	case u.Hostname() == "hooks.slack.com":
		return formSlack
	case strings.HasSuffix(u.Path, "/api/v2/alerts"):
		return formAlertmanager
	}
	return formJSON
}

// A Message is the request body in the "json" format. Fields may be added, but are never renamed and never
// change their meaning.
type Message struct {
	Problems []Notice `json:"problems"`
}

// A Notice reports that a problem has started or was resolved. Names and text come from other processes, so
// escape them before displaying them.
type Notice struct {
	Status string    `json:"status"`         // StatusBegun or StatusOver
	Over   time.Time `json:"over,omitzero"`  // when the problem was resolved
	Link   string    `json:"link,omitempty"` // the URL of the object's page in the console
	problems.Problem
}

// The values of [Notice.Status]: the problem has started, or it was resolved.
const (
	StatusBegun = "begun"
	StatusOver  = "over"
)

func newNotice(c problems.Change, console string) Notice {
	n := Notice{Status: StatusBegun, Problem: c.Problem}
	if !c.Over.IsZero() {
		n.Status, n.Over = StatusOver, c.Over.UTC()
	}
	if console != "" {
		n.Link = strings.TrimSuffix(console, "/") + "/"
		if n.Name != "" {
			n.Link += "object?" + url.Values{"backend": {n.Backend}, "kind": {n.Kind}, "name": {n.Name}}.Encode()
		}
	}
	return n
}

// encode is the body of a request.
func encode(form string, notices []Notice, now time.Time) ([]byte, error) {
	switch form {
	case formSlack:
		return json.Marshal(newSlackMessage(notices))
	case formAlertmanager:
		alerts := make([]alert, 0, len(notices))
		for _, n := range notices {
			alerts = append(alerts, newAlert(n, now))
		}
		return json.Marshal(alerts)
	}
	return json.Marshal(Message{notices})
}

// An alert is one as Alertmanager takes it. Its labels name it, so they stay the same while it lasts.
type alert struct {
	Labels       map[string]string `json:"labels"`
	Annotations  map[string]string `json:"annotations"`
	StartsAt     time.Time         `json:"startsAt"`
	EndsAt       time.Time         `json:"endsAt"`
	GeneratorURL string            `json:"generatorURL,omitempty"`
}

// repeat is how often Alertmanager is told of what goes on, and expiry after what time it takes that for over when it
// is not told any more.
const (
	repeat = time.Minute
	expiry = 5 * time.Minute
)

func newAlert(n Notice, now time.Time) alert {
	a := alert{
		Labels: map[string]string{
			"alertname": "LockctlProblem", "rule": n.Rule, "severity": string(n.Severity), "backend": n.Backend, "problem": n.ID,
		},
		Annotations: map[string]string{"summary": cmp.Or(n.Name, n.Backend) + ": " + n.Text},
		StartsAt:    n.Begun, EndsAt: now.Add(expiry), GeneratorURL: n.Link,
	}
	if n.Name != "" {
		a.Labels["kind"], a.Labels["name"] = n.Kind, n.Name
	}
	if n.Status == StatusOver {
		a.EndsAt = n.Over
	}
	if a.StartsAt.After(a.EndsAt) { // which would be refused
		a.StartsAt = a.EndsAt
	}
	return a
}

// maxSlack is how many problems a message for Slack has. It counts the others.
const maxSlack = 10

type slackMessage struct {
	Text   string       `json:"text"` // of notifications
	Blocks []slackBlock `json:"blocks"`
}

type slackBlock struct {
	Type string    `json:"type"`
	Text slackText `json:"text"`
}

type slackText struct {
	Type     string `json:"type"`
	Text     string `json:"text"`
	Verbatim bool   `json:"verbatim"` // no names become links or mentions
}

// A block has up to 3,000 characters. These parts of it together have less.
const (
	maxSlackName = 600
	maxSlackLink = 1000
	maxSlackText = 1000
)

var slackEscapes = map[rune]string{'&': "&amp;", '<': "&lt;", '>': "&gt;"}

// slackEscaped is a text that Slack takes for nothing else, as far as there is room.
func slackEscaped(text string, room int) string {
	var b strings.Builder
	for _, r := range text {
		piece := cmp.Or(slackEscapes[r], string(r))
		if b.Len()+len(piece) > room {
			return b.String() + "…"
		}
		b.WriteString(piece)
	}
	return b.String()
}

func newSlackMessage(notices []Notice) slackMessage {
	m := slackMessage{}
	add := func(text string) {
		m.Blocks = append(m.Blocks, slackBlock{"section", slackText{"mrkdwn", text, true}})
	}
	for _, n := range notices[:min(len(notices), maxSlack)] {
		sign := map[problems.Severity]string{problems.Critical: ":red_circle:", problems.Warning: ":warning:"}[n.Severity]
		word := string(n.Severity)
		if n.Status == StatusOver {
			sign, word = ":white_check_mark:", "resolved"
		}
		name := slackEscaped(cmp.Or(n.Name, n.Backend), maxSlackName)
		if link := slackEscaped(n.Link, maxSlackLink); link != "" && !strings.HasSuffix(link, "…") {
			name = "<" + link + "|" + strings.ReplaceAll(name, "|", "/") + ">"
		}
		about := n.Text
		if n.Name != "" {
			about += "\n" + n.Kind + " on " + n.Backend
		}
		add(fmt.Sprintf("%s *%s* %s: %s\n%s", sign, word, n.Rule, name, slackEscaped(about, maxSlackText)))
	}
	first := notices[0]
	m.Text = first.Rule + ": " + slackEscaped(cmp.Or(first.Name, first.Backend)+": "+first.Text, maxSlackText)
	if first.Status == StatusOver {
		m.Text = "resolved: " + m.Text
	}
	if more := len(notices) - maxSlack; more > 0 {
		add(fmt.Sprintf("and %d more", more))
	}
	if more := len(notices) - 1; more > 0 {
		m.Text += fmt.Sprintf(" (and %d more)", more)
	}
	return m
}
