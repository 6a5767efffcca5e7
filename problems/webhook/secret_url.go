package webhook

import (
	"net/url"
	"strings"

	"github.com/lockctl/lockctl/internal/text/lazyregexp"
)

var (
	// secretURL matches the host and path of Slack, Zapier, Discord, Microsoft Teams and Telegram.
	secretURL = lazyregexp.New(`^(hooks\.(slack(-gov)?|zapier)\.com/|([^/]*\.)?discord(app)?\.com/|[^/]*\.webhook\.office\.com/|api\.telegram\.org/)`)
	// secretParameter matches a query parameter that authenticates, as in the URLs of Google Chat and Azure.
	secretParameter = lazyregexp.New(`(?i)(^|&)([^=&]*(token|key|secret|password)|sig|code)=`)
)

// IsSecretURL reports whether a webhook's URL is recognizable as a credential: it has a user or a token, or belongs to a
// service that accepts messages from anyone who knows the URL.
func IsSecretURL(address string) bool {
	u, err := url.Parse(address)
	return err == nil && (u.User != nil || secretURL().MatchString(strings.ToLower(u.Hostname())+u.Path) ||
		mattermostPath().MatchString(u.Path) || secretParameter().MatchString(u.RawQuery))
}
