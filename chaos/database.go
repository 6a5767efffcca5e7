//go:build linux

package main

import (
	"context"
	"errors"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/cluster"
	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/chaos/internal/worker"
	"github.com/lockctl/lockctl/recipes"
)

// This file declares how a run on a database differs from one on an ensemble. The single server loses no
// acknowledged write, so every check applies.

// ensembleOnlyFaults need several servers or etcd. That includes disk-full, which tests whether a majority continues.
var ensembleOnlyFaults = []string{
	"kill-leader", "kill-follower", history.PauseLeader, "pause-follower", "disconnect-leader", "isolate-leader",
	"majority-ring", "one-way-members", "slow-members", "compact", "rolling-restart", "full-restart", "disk-full",
}

// databaseFaults returns the faults for a single server. Holders can outlast a restart or a crash, but not kill-server.
func databaseFaults() []fault {
	return append([]fault{
		{"restart-server", restartServer(syscall.SIGTERM), short},
		{"crash-server", restartServer(syscall.SIGKILL), short},
		{"kill-server", onServer(killMember), pastTTL},
		{"pause-server", onServer(pauseServer), nearDeadline},
		{"disconnect-server", onServer(disconnectMember), nearDeadline},
	}, slices.DeleteFunc(faults(), func(f fault) bool { return slices.Contains(ensembleOnlyFaults, f.name) })...)
}

// nearDeadline makes an outage end shortly before or after the deadline of a holder, which survives at least half a TTL.
func nearDeadline(ttl time.Duration) time.Duration { return ttl * 7 / 12 }

// onServer targets the only server, usually while a worker holds a lock that the server must remember.
func onServer(inject func(in *injection, member int) (string, error)) injectFunc {
	return func(_ context.Context, in *injection) (string, error) {
		in.holder()
		return inject(in, 0)
	}
}

// restartServer stops the server with sig, and starts it again at once.
func restartServer(sig syscall.Signal) injectFunc {
	return onServer(func(in *injection, i int) (string, error) {
		server := in.cluster.Server(i)
		return memberName(i), errors.Join(server.Stop(sig), server.Start())
	})
}

// pauseServer is like pauseMember, but does not record the resume, which would excuse lost sessions.
func pauseServer(in *injection, i int) (string, error) {
	in.onHeal(in.cluster.Server(i).Resume)
	return memberName(i), in.cluster.Server(i).Pause()
}

// databaseLoops adds two locks that lease clients and queue clients share. There is no fairness between the two
// kinds, and either can starve the other, so these loops pause for longer than usual, and yield.
func databaseLoops() []worker.Loop {
	return append(worker.DefaultLoops(),
		worker.Loop{Kind: history.Mutex, Name: "mixed", Times: 2, Pause: 2 * time.Second, Yield: true},
		worker.Loop{Kind: history.Lease, Name: "mixed", Pause: 600 * time.Millisecond, Yield: true},
		worker.Loop{Kind: history.Writer, Name: "mixed-rw", Pause: 600 * time.Millisecond, Yield: true},
		worker.Loop{Kind: history.Lease, Name: "mixed-rw", Pause: 600 * time.Millisecond, Yield: true},
	)
}

// otherNamespace returns a URL for the same server whose locks are unrelated to those of url.
func otherNamespace(url string) string {
	switch {
	case strings.HasPrefix(url, "mysql"):
		return url + "?table=other"
	case strings.HasPrefix(url, cluster.Postgres):
		return url + "&table=other"
	}
	return url + "?prefix=other:"
}

// prepareDatabase creates a database's tables, without which the console would show only leases.
func (r *run) prepareDatabase(ctx context.Context) error {
	if !r.options.database() {
		return nil
	}
	client, err := r.dial(ctx)
	if err != nil {
		return err
	}
	return client.Close()
}

// reapSessions lists a database's objects. A database has no daemon, so an expired session remains until a client
// notices it.
func (r *run) reapSessions(ctx context.Context) error {
	if !r.options.database() {
		return nil
	}
	client, err := r.dial(ctx)
	if err != nil {
		return err
	}
	_, err = client.Objects(ctx, recipes.Filter{})
	return errors.Join(err, client.Close())
}
