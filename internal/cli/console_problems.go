package cli

import (
	"context"
	"strings"
	"sync"

	"github.com/spf13/pflag"

	"github.com/lockctl/lockctl/internal/backendurl"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/problems/webhook"
)

const (
	webhookVariable       = "LOCKCTL_WEBHOOK"        // URLs, beside those of the flags
	webhookSecretVariable = "LOCKCTL_WEBHOOK_SECRET" // the key of their signatures
)

// watchOptions are the flags of console that are about problems.
type watchOptions struct {
	rules    string
	webhooks []string

	config problems.Config // what the file says
	sender *webhook.Sender
}

func (o *watchOptions) add(flags *pflag.FlagSet) {
	flags.StringVar(&o.rules, "rules", "", "`FILE` that defines alerting rules and the webhooks to notify")
	flags.StringArrayVar(&o.webhooks, "webhook", nil,
		"`URL` to notify when a problem is detected or resolved (repeatable; adds to $LOCKCTL_WEBHOOK)")
}

// read reads the files that the flags name, and makes a sender.
func (o *watchOptions) read(a *app) (err error) {
	if o.config, err = a.readRules(o.rules); err != nil {
		return err
	}
	receivers := o.config.Webhooks
	for _, address := range o.webhooks {
		if _, user := backendurl.CutUser(address); hasPassword(user) {
			return usageError("--webhook contains a password, which other users can see in the process list; set the URL in %s instead", webhookVariable)
		}
		if strings.Contains(address, "://hooks.") { // as those of Slack
			a.say("warning: other users can see the webhook URL in the process list and post to it; set it in %s, or use url-file in the --rules file",
				webhookVariable)
		}
		receivers = append(receivers, problems.Webhook{URL: address})
	}
	for address := range strings.FieldsSeq(a.env(webhookVariable)) {
		receivers = append(receivers, problems.Webhook{URL: address})
	}
	o.sender, err = webhook.New(webhook.Options{
		Webhooks: receivers, Secret: a.env(webhookSecretVariable), Console: o.config.Console, Warn: func(problem string) { a.say("%s", problem) },
	})
	if err != nil {
		return usageError("%w", err)
	}
	return nil
}

// send tells the receivers until the returned function is called, which waits for the end.
func (o *watchOptions) send(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var sending sync.WaitGroup
	sending.Go(func() { o.sender.Run(ctx) })
	return func() {
		cancel()
		sending.Wait()
	}
}

// tell is what the console calls with problems; nil where nobody is told.
func (o *watchOptions) tell() func([]problems.Change) {
	if o.sender == nil {
		return nil
	}
	return o.sender.Tell
}
