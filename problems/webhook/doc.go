// Package webhook sends HTTP notifications when a problem starts and when it is resolved.
//
//	s, err := webhook.New(webhook.Options{Webhooks: config.Webhooks})
//	…
//	go s.Run(ctx)
//	c, err := console.New(backends, &console.Options{OnProblem: s.Tell, OnProblemUpdate: s.Update})
//
// Requests are retried until the receiver responds with a 2xx status. After an outage, a receiver gets only
// the latest state of each problem, critical ones first. Each receiver has its own bounded queue, so a slow
// receiver does not delay the others.
//
// Requests are signed if a secret is configured; see [Verify].
package webhook
