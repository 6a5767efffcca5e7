package ui

import (
	"net/url"
	"slices"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/problems"
)

const (
	maxOpenLosses = 3   // a cause with more collapses its list
	maxLosses     = 200 // listed under one cause
)

var causeTitles = map[problems.CauseKind]string{
	problems.CauseOutage:  "Outage",
	problems.CauseHost:    "Host went away",
	problems.CauseProcess: "Process went away",
}

// A lossView is a lost lock that is listed under its cause.
type lossView struct {
	Subject problemSubject
	Text    sentence
}

// newCauseView describes losses that share a cause as one problem. The most severe loss must come first.
func (p *Pages) newCauseView(losses []problems.Problem) problemView {
	first, cause := losses[0], losses[0].Cause
	v := problemView{
		Key: cause.ID, Severity: string(first.Severity), Title: causeTitles[cause.Kind], Age: sentence{}.ago(cause.Since),
		Subjects: []problemSubject{{Name: newText(first.Backend)}}, Backend: live.Backend{Name: first.Backend},
	}
	if cause.Host != "" {
		v.Subjects[0] = problemSubject{Name: newText(cause.Host), Href: string(hostLink(cause.Host))}
	}
	if slices.ContainsFunc(losses, p.config.MayAcknowledge) {
		v.Acknowledge = p.config.Site.acknowledge() + "?" + url.Values{"id": {cause.ID}}.Encode()
	}
	if !slices.ContainsFunc(losses, func(loss problems.Problem) bool { return loss.Acknowledged == nil }) {
		v.Acknowledged = first.Acknowledged
	}
	listed := map[string]bool{} // several rules can report one loss
	for _, loss := range losses {
		if !listed[loss.Name] && len(v.Losses) < maxLosses {
			v.Losses = append(v.Losses, lossView{p.subjectOf(loss), withProblemTimes(human.Escape(loss.Text, human.Long), problems.Lost)})
		}
		listed[loss.Name] = true
	}
	v.MoreLosses = len(listed) - len(v.Losses)
	v.Details = []sentence{describeCause(cause).text(" %s lost.", human.Plural(len(listed), "lock was", "locks were"))}
	return v
}

// describeCause states what happened. It counts nothing, because a user may not be allowed to see all losses.
func describeCause(c *problems.Cause) (s sentence) {
	switch {
	case c.Kind == problems.CauseHost:
		return s.text("The sessions of several processes on ").quote(c.Host).text(" ended together.")
	case c.Kind == problems.CauseProcess:
		return s.text("The session of one process on ").quote(c.Host).text(" ended while it held several locks.")
	case c.Until.IsZero():
		return s.text("The backend has been unreachable since ").moment(c.Since).text(".")
	}
	return s.text("The backend was unreachable from ").moment(c.Since).text(" to ").moment(c.Until).text(", and has recovered.")
}
