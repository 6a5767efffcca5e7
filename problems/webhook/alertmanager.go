package webhook

import (
	"cmp"
	"time"
)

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
	if n.Cause != nil { // not a label, because a cause can be found after the alert has started
		a.Annotations["cause"] = n.Cause.Text
	}
	if n.Status == StatusOver {
		a.EndsAt = n.Over
	}
	if a.StartsAt.After(a.EndsAt) { // Alertmanager would reject the alert
		a.StartsAt = a.EndsAt
	}
	return a
}
