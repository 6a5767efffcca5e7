package webhook

import (
	"encoding/json"
	"net/url"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/text/lazyregexp"
	"github.com/lockctl/lockctl/problems"
)

// Payload formats.
const (
	formatJSON         = "json"
	formatSlack        = "slack"
	formatAlertmanager = "alertmanager"
)

// mattermostPath matches the path of a Mattermost incoming webhook, which ends in an ID in z-base-32.
var mattermostPath = lazyregexp.New(`/hooks/[13-9a-km-uw-z]{26}$`)

// inferFormat infers a receiver's payload format from its URL.
func inferFormat(u *url.URL) string {
	switch {
	case u.Hostname() == "hooks.slack.com", mattermostPath().MatchString(u.Path):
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

// objectPath follows the console's URL in the link to an object.
const objectPath = "object?"

func newNotice(c problems.Change, console string) Notice {
	n := Notice{Status: StatusBegun, Problem: c.Problem}
	if !c.Over.IsZero() {
		n.Status, n.Over = StatusOver, c.Over.UTC()
	}
	if console != "" {
		n.Link = strings.TrimSuffix(console, "/") + "/"
		if n.Name != "" {
			n.Link += objectPath + url.Values{"backend": {n.Backend}, "kind": {n.Kind}, "name": {n.Name}}.Encode()
		}
	}
	return n
}

// encode returns the request body for the first n notices. The others belong in the next request.
func encode(format string, notices []Notice, now time.Time) (body []byte, n int, err error) {
	var payload any = Message{notices}
	n = len(notices)
	switch format {
	case formatSlack:
		payload, n = newChatMessage(notices)
	case formatAlertmanager:
		alerts := make([]alert, 0, len(notices))
		for _, notice := range notices {
			alerts = append(alerts, newAlert(notice, now))
		}
		payload = alerts
	}
	body, err = json.Marshal(payload)
	return body, n, err
}
