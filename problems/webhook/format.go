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

// Payload formats.
const (
	formatJSON         = "json"
	formatSlack        = "slack"
	formatAlertmanager = "alertmanager"
)

// inferFormat infers a receiver's payload format from its URL.
func inferFormat(u *url.URL) string {
	switch {
	case u.Hostname() == "hooks.slack.com":
		return formatSlack
	case strings.HasSuffix(u.Path, "/api/v2/alerts"):
		return formatAlertmanager
	}
	return formatJSON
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

// encode returns the request body for the notices.
func encode(format string, notices []Notice, now time.Time) ([]byte, error) {
	switch format {
	case formatSlack:
		return json.Marshal(newSlackMessage(notices))
	case formatAlertmanager:
		alerts := make([]alert, 0, len(notices))
		for _, n := range notices {
			alerts = append(alerts, newAlert(n, now))
		}
		return json.Marshal(alerts)
	}
	return json.Marshal(Message{notices})
}

// An alert is a problem in Alertmanager's format. The labels identify the alert, so they must not change while it is
// active.
type alert struct {
	Labels       map[string]string `json:"labels"`
	Annotations  map[string]string `json:"annotations"`
	StartsAt     time.Time         `json:"startsAt"`
	EndsAt       time.Time         `json:"endsAt"`
	GeneratorURL string            `json:"generatorURL,omitempty"`
}

// Active problems are resent to Alertmanager every resendInterval. Alertmanager resolves an alert that has not been
// resent for alertTTL.
const (
	resendInterval = time.Minute
	alertTTL       = 5 * time.Minute
)

func newAlert(n Notice, now time.Time) alert {
	a := alert{
		Labels: map[string]string{
			"alertname": "LockctlProblem", "rule": n.Rule, "severity": string(n.Severity), "backend": n.Backend, "problem": n.ID,
		},
		Annotations: map[string]string{"summary": cmp.Or(n.Name, n.Backend) + ": " + n.Text},
		StartsAt:    n.Begun, EndsAt: now.Add(alertTTL), GeneratorURL: n.Link,
	}
	if n.Name != "" {
		a.Labels["kind"], a.Labels["name"] = n.Kind, n.Name
	}
	if n.Status == StatusOver {
		a.EndsAt = n.Over
	}
	if a.StartsAt.After(a.EndsAt) { // Alertmanager would reject the alert
		a.StartsAt = a.EndsAt
	}
	return a
}

// maxSlackProblems is the number of problems that a Slack message lists. It only counts the rest.
const maxSlackProblems = 10

type slackMessage struct {
	Text   string       `json:"text"` // the text for push notifications
	Blocks []slackBlock `json:"blocks"`
}

type slackBlock struct {
	Type string    `json:"type"`
	Text slackText `json:"text"`
}

type slackText struct {
	Type     string `json:"type"`
	Text     string `json:"text"`
	Verbatim bool   `json:"verbatim"` // keeps Slack from turning names into links or mentions
}

// Slack limits a block to 3,000 characters. These limits for its parts add up to less.
const (
	maxSlackName = 600
	maxSlackLink = 1000
	maxSlackText = 1000
)

var slackEscapes = map[rune]string{'&': "&amp;", '<': "&lt;", '>': "&gt;"}

// escapeSlack escapes Slack's control characters in text, and truncates the result after limit bytes.
func escapeSlack(text string, limit int) string {
	var b strings.Builder
	for _, r := range text {
		piece := cmp.Or(slackEscapes[r], string(r))
		if b.Len()+len(piece) > limit {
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
	for _, n := range notices[:min(len(notices), maxSlackProblems)] {
		icon := map[problems.Severity]string{problems.Critical: ":red_circle:", problems.Warning: ":warning:"}[n.Severity]
		status := string(n.Severity)
		if n.Status == StatusOver {
			icon, status = ":white_check_mark:", "resolved"
		}
		name := escapeSlack(cmp.Or(n.Name, n.Backend), maxSlackName)
		if link := escapeSlack(n.Link, maxSlackLink); link != "" && !strings.HasSuffix(link, "…") {
			name = "<" + link + "|" + strings.ReplaceAll(name, "|", "/") + ">"
		}
		details := n.Text
		if n.Name != "" {
			details += "\n" + n.Kind + " on " + n.Backend
		}
		add(fmt.Sprintf("%s *%s* %s: %s\n%s", icon, status, n.Rule, name, escapeSlack(details, maxSlackText)))
	}
	first := notices[0]
	m.Text = first.Rule + ": " + escapeSlack(cmp.Or(first.Name, first.Backend)+": "+first.Text, maxSlackText)
	if first.Status == StatusOver {
		m.Text = "resolved: " + m.Text
	}
	if more := len(notices) - maxSlackProblems; more > 0 {
		add(fmt.Sprintf("and %d more", more))
	}
	if more := len(notices) - 1; more > 0 {
		m.Text += fmt.Sprintf(" (and %d more)", more)
	}
	return m
}
