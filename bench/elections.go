package main

import (
	"context"

	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/lockctl/lockctl/election"
)

// lockctlElection returns a constructor for a lockctl candidate that resigns as soon as it is elected.
func lockctlElection(dial dialer) func(ctx context.Context, c *clientSet, env benchEnv) (cycleFunc, error) {
	return func(ctx context.Context, c *clientSet, env benchEnv) (cycleFunc, error) {
		client, err := dial(ctx, env, sessionTTL)
		if err != nil {
			return nil, err
		}
		c.closers = append(c.closers, client.Close)
		e, err := election.New(client, env.name, nil)
		if err != nil {
			return nil, err
		}
		return func(ctx context.Context, granted func()) error {
			lead, err := e.Campaign(ctx, "")
			if err != nil {
				return err
			}
			granted()
			return lead.Resign(ctx)
		}, nil
	}
}

func concurrencyElection(_ context.Context, c *clientSet, env benchEnv) (cycleFunc, error) {
	session, err := dialSession(c, env)
	if err != nil {
		return nil, err
	}
	e := concurrency.NewElection(session, "/concurrency/"+env.name)
	return func(ctx context.Context, granted func()) error {
		if err := e.Campaign(ctx, ""); err != nil {
			return err
		}
		granted()
		return e.Resign(ctx)
	}, nil
}
