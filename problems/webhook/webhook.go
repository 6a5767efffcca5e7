package webhook

import (
	"context"
	"sync"

	"github.com/lockctl/lockctl/problems"
)

// Options configure a [Sender].
type Options struct {
	Webhooks []problems.Webhook
	// Secret is the signing key for webhooks that have no SecretFile. If it is empty, their requests are not
	// signed.
	Secret string
	// Console is the console's external URL. If it is empty, notifications contain no links.
	Console string
	// WithErrors, if not nil, adds the errors to a problem's text for the webhooks that have ShowErrors. Use the console's
	// method of that name.
	WithErrors func(problems.Problem) problems.Problem
	// Warn, if not nil, is called when delivery to a receiver fails. It is not called again for that failure
	// until delivery succeeds or the cause changes. Messages are single lines that include the start of the
	// receiver's response, but no secrets. They identify the receiver by its position in Webhooks, starting at 1.
	// Warn is also called when delivery recovers, when a full queue drops notifications, and when a
	// secret starts or ends with whitespace. It may be called concurrently.
	Warn func(problem string)
}

// A Sender delivers problem notifications to webhooks while [Sender.Run] is running. Its methods are safe for
// concurrent use.
type Sender struct {
	receivers  []*receiver
	withErrors func(problems.Problem) problems.Problem
}

// New returns a Sender. It reads the URL and secret files immediately, and the Sender rereads them for every
// request so that secrets can be rotated.
func New(o Options) (*Sender, error) {
	s := &Sender{withErrors: o.WithErrors}
	for i, w := range o.Webhooks {
		r, err := newReceiver(i+1, w, o)
		if err != nil {
			return nil, err
		}
		s.receivers = append(s.receivers, r)
	}
	return s, nil
}

// Tell queues notifications of the changes for all matching webhooks. It does not wait for delivery. A chat
// receives the problems that share a [problems.Cause] in one message, up to a minute later.
func (s *Sender) Tell(changes []problems.Change) {
	for _, r := range s.receivers {
		var wanted []problems.Change
		for _, c := range changes {
			if r.hook.Wants(c.Problem) {
				c.Problem = s.problemFor(r, c.Problem)
				wanted = append(wanted, c)
			}
		}
		if len(wanted) > 0 {
			r.queue.add(wanted)
		}
	}
}

// Update supplies the latest details of active problems, such as a lock's new holder. Retries, and the alerts that are
// resent to Alertmanager, use them. Update causes no notification of its own.
func (s *Sender) Update(current []problems.Problem) {
	for _, r := range s.receivers {
		updates := make([]problems.Problem, len(current))
		for i, p := range current {
			updates[i] = s.problemFor(r, p)
		}
		r.queue.update(updates)
	}
}

// problemFor returns p as the receiver may see it.
func (s *Sender) problemFor(r *receiver, p problems.Problem) problems.Problem {
	if r.hook.ShowErrors && s.withErrors != nil {
		return s.withErrors(p)
	}
	return p
}

// Run delivers notifications until ctx is done. Notifications that are still queued then are not sent.
func (s *Sender) Run(ctx context.Context) {
	var wg sync.WaitGroup
	for _, r := range s.receivers {
		wg.Go(func() { r.run(ctx) })
	}
	wg.Wait()
}

// Stats describes the deliveries to one webhook since [New].
type Stats struct {
	Form      string // the payload format
	Delivered uint64 // deliveries that the receiver accepted; each can contain several notifications
	Failed    uint64 // delivery attempts that failed
	Dropped   uint64 // notifications that were dropped because the queue was full
	Pending   int    // notifications that await delivery
}

// Stats returns the statistics of each webhook, in the order of [Options.Webhooks].
func (s *Sender) Stats() []Stats {
	all := make([]Stats, len(s.receivers))
	for i, r := range s.receivers {
		all[i] = Stats{Form: r.hook.Form, Delivered: r.delivered.Load(), Failed: r.failed.Load()}
		all[i].Pending, all[i].Dropped = r.queue.counts()
	}
	return all
}
