package serve

import (
	"net/url"
	"strings"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/problems/webhook"
)

const (
	webhookVariable       = "LOCKCTL_WEBHOOK"        // URLs that add to those of --webhook
	webhookSecretVariable = "LOCKCTL_WEBHOOK_SECRET" // the key that signs notifications
)

// newWebhookSender returns the sender for the webhooks in the rules, the flags and the environment.
func newWebhookSender(env *cmdutil.Env, o ConsoleOptions, withErrors func(problems.Problem) problems.Problem) (*webhook.Sender, error) {
	receivers := o.Rules.Webhooks
	for _, address := range o.Webhooks {
		if webhook.IsSecretURL(address) {
			return nil, cmdutil.UsageErrorf("--webhook contains a password or a token, which other users can see in the process list; "+
				"set the URL in %s, or use url-file in the --rules file", webhookVariable)
		}
		receivers = append(receivers, problems.Webhook{URL: address})
	}
	for address := range strings.FieldsSeq(env.Getenv(webhookVariable)) {
		receivers = append(receivers, problems.Webhook{URL: address})
	}
	if u, err := url.Parse(o.Rules.Console); err == nil && u.Host != "" && strings.Trim(u.Path, "/") != strings.Trim(o.BasePath, "/") {
		env.Logf("warning: links in notifications will not work, because the console URL in the rules file has the path %q, but --base-path is %q",
			u.Path, o.BasePath)
	}
	sender, err := webhook.New(webhook.Options{
		Webhooks: receivers, Secret: env.Getenv(webhookSecretVariable), Console: o.Rules.Console, WithErrors: withErrors, Warn: warner(env),
	})
	if err != nil {
		return nil, cmdutil.UsageErrorf("%w", err)
	}
	return sender, nil
}
