//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"syscall"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/process"

	"github.com/lockctl/lockctl/chaos/internal/cluster"
	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
)

func short(time.Duration) time.Duration           { return 1500 * time.Millisecond }
func medium(time.Duration) time.Duration          { return 2500 * time.Millisecond }
func pastTTL(ttl time.Duration) time.Duration     { return ttl + time.Second }
func wellPastTTL(ttl time.Duration) time.Duration { return ttl * 3 / 2 }
func memberName(i int) string                     { return fmt.Sprintf("server %d", i+1) }
func workerName(i int) string                     { return fmt.Sprintf("w%d", i+1) }
func pairName(a, b int) string                    { return fmt.Sprintf("servers %d and %d", a+1, b+1) }
func oneOf[T any](r *rand.Rand, choices ...T) T   { return choices[r.IntN(len(choices))] }

// faults returns the fast profile's faults for an ensemble. databaseFaults derives its list from this one.
func faults() []fault {
	return []fault{
		{"kill-leader", onLeader(killMember), short},
		{"kill-follower", onFollower(killMember), short},
		{history.PauseLeader, onLeader(pauseMember), medium},
		{"pause-follower", onFollower(pauseMember), medium},
		{"disconnect-leader", onLeader(disconnectMember), medium},
		{"kill-client", killClient, short},
		{"pause-client", pauseClient, pastTTL},
		{"isolate-leader", isolateLeader, medium},
		{"majority-ring", majorityRing, medium},
		{"isolate-client", isolateClient, pastTTL},
		{"one-way-members", oneWayMembers, medium},
		{"one-way-client", oneWayClient, medium},
		{"late-replies", lateReplies, wellPastTTL},
		{"slow-members", slowMembers, medium},
		{"slow-clients", slowClients, medium},
		{"slow-client", slowClient, medium},
		{"reset", resetLinks, medium},
		{"drop-replies", dropReplies, medium},
		{history.ExpireSession, expireSession, short},
		{"compact", compact, short},
		{"rolling-restart", rollingRestart, short},
		{"new-addresses", newAddresses, short},
		{"full-restart", fullRestart, short},
		{"disk-full", diskFull, pastTTL},
		{"shift-clock", shiftClock, short},
		{"rubbish", writeMalformed, wellPastTTL},
	}
}

// clientFaults lists the faults that leave the servers and the links between them intact.
var clientFaults = []string{
	"kill-client", "pause-client", "isolate-client", "one-way-client", "late-replies", "slow-clients", "slow-client",
	stopClientFault, "drop-replies", history.ExpireSession, "compact", "shift-clock", "rubbish",
}

func onLeader(inject func(in *injection, member int) (string, error)) injectFunc {
	return func(ctx context.Context, in *injection) (string, error) { return inject(in, in.leader(ctx)) }
}

func onFollower(inject func(in *injection, member int) (string, error)) injectFunc {
	return func(ctx context.Context, in *injection) (string, error) { return inject(in, in.follower(ctx)) }
}

func disconnectMember(in *injection, i int) (string, error) {
	in.onHeal(in.cluster.Server(i).Reconnect)
	return memberName(i), in.cluster.Server(i).Disconnect()
}

func killMember(in *injection, i int) (string, error) {
	in.onHeal(in.cluster.Server(i).Start)
	return memberName(i), in.cluster.Server(i).Stop(syscall.SIGKILL)
}

// pauseMember pauses a member, and records when it resumes. If an etcd 3.7.3 leader is paused for longer than a lease's
// TTL and is replaced, it revokes leases when it resumes, even though their clients renew them with the new leader. It
// verifies its leadership only if its clock has not ticked recently, and the clock ticks immediately after a pause.
func pauseMember(in *injection, i int) (string, error) {
	in.onHeal(func() error {
		// A container engine can take seconds to resume a server.
		since := history.Now()
		err := in.cluster.Server(i).Resume()
		in.log.Add(history.Event{Type: history.ServerResumed, Name: memberName(i), Since: since})
		return err
	})
	return memberName(i), in.cluster.Server(i).Pause()
}

func killClient(_ context.Context, in *injection) (string, error) {
	i := in.holder()
	in.onHeal(func() error { return in.pool.start(i) })
	return workerName(i), in.pool.terminate(i, syscall.SIGKILL)
}

// pauseClient provokes stale writes, because the worker resumes as if it still held its lock.
func pauseClient(_ context.Context, in *injection) (string, error) {
	i := in.holder()
	in.onHeal(func() error { return in.pool.resume(i) })
	return workerName(i), in.pool.pause(i)
}

func isolateLeader(ctx context.Context, in *injection) (string, error) {
	i := in.leader(ctx)
	in.local.Network.PeersOf(i).Stall(faultlink.Both)
	return memberName(i) + " is partitioned from the other servers, but clients can reach it", nil
}

// majorityRing cuts one link, so that every member can reach a majority, but not the same majority.
func majorityRing(ctx context.Context, in *injection) (string, error) {
	a, b := in.leader(ctx), in.follower(ctx)
	if a == b {
		b = (a + 1) % cluster.EnsembleSize
	}
	in.local.Network.Peers(a, b).Stall(faultlink.Both)
	return pairName(a, b) + " are partitioned from each other", nil
}

func isolateClient(_ context.Context, in *injection) (string, error) {
	return disconnectClient(in, in.holder())
}

func disconnectClient(in *injection, i int) (string, error) {
	client := in.pool.client(i)
	in.onHeal(client.Reconnect)
	return workerName(i), client.Disconnect()
}

func oneWayMembers(ctx context.Context, in *injection) (string, error) {
	i := oneOf(in.rand, in.leader(ctx), in.randomMember())
	canReceive := in.rand.IntN(2) == 0
	for other := range cluster.EnsembleSize {
		switch {
		case other == i:
		case canReceive:
			in.local.Network.BlockOneWay(i, other)
		default:
			in.local.Network.BlockOneWay(other, i)
		}
	}
	if canReceive {
		return memberName(i) + " cannot send to the other servers", nil
	}
	return memberName(i) + " cannot receive from the other servers", nil
}

func oneWayClient(_ context.Context, in *injection) (string, error) {
	i := in.holder()
	dir := oneOf(in.rand, faultlink.Requests, faultlink.Replies)
	in.local.Network.OfClient(i).Stall(dir)
	if dir == faultlink.Requests {
		return "requests from " + workerName(i) + " are blocked", nil
	}
	return "replies to " + workerName(i) + " are blocked", nil
}

// lateReplies holds back a client's replies, then delivers them and blocks its further requests. The client thus
// receives a renewal confirmation that is as old as possible. Renewals are at most TTL/4 apart and the margin is TTL/8,
// so a client may give up its locks after 5/8 of a TTL without one. The fault lasts long enough that even a deadline
// counted from the late reply would expire.
func lateReplies(_ context.Context, in *injection) (string, error) {
	i := in.holderFor(wellPastTTL(in.ttl))
	path := in.local.Network.OfClient(i)
	path.Stall(faultlink.Replies)
	in.background.Go(func() {
		timer := time.NewTimer(in.ttl * 7 / 12)
		defer timer.Stop()
		select {
		case <-in.active.Done():
		case <-timer.C:
			path.Stall(faultlink.Requests)
			path.Release(faultlink.Replies)
		}
	})
	return "replies to " + workerName(i) + " are delayed", nil
}

func (in *injection) addLatency(p process.Path) string {
	delay := time.Duration(20+in.rand.IntN(80)) * time.Millisecond
	jitter := 2 * delay
	p.Delay(delay, jitter)
	return fmt.Sprintf("delayed by %v to %v", delay, delay+jitter)
}

func slowMembers(_ context.Context, in *injection) (string, error) {
	return in.addLatency(in.local.Network.AllPeers()), nil
}

func slowClients(_ context.Context, in *injection) (string, error) {
	return in.addLatency(in.local.Network.AllClients()), nil
}

// slowClient adds latency to one client, so that the others overtake it.
func slowClient(_ context.Context, in *injection) (string, error) {
	i := in.randomWorker()
	return workerName(i) + " " + in.addLatency(in.local.Network.OfClient(i)), nil
}

func resetLinks(_ context.Context, in *injection) (string, error) {
	n := in.local.Network
	i := in.randomWorker()
	m := in.randomMember()
	path, name := n.OfClient(i), "connections from "+workerName(i)
	switch choice := in.rand.IntN(3); {
	case choice == 0:
		path, name = n.ToMember(m), "client connections to "+memberName(m)
	case choice == 1 && in.cluster.Size() > 1:
		path, name = n.AllPeers(), "connections between servers"
	}
	path.Reset()
	in.repeat(100*time.Millisecond, 800*time.Millisecond, path.Reset)
	return name, nil
}

// dropReplies lets requests reach the servers, but periodically drops the replies.
func dropReplies(_ context.Context, in *injection) (string, error) {
	path := in.local.Network.AllClients()
	lose := func() { path.DropReplies(time.Duration(20+in.rand.IntN(300)) * time.Millisecond) }
	lose()
	in.repeat(400*time.Millisecond, 1200*time.Millisecond, lose)
	return "all clients", nil
}

func expireSession(ctx context.Context, in *injection) (string, error) {
	i := in.holder()
	proc := in.pool.proc(i)
	session := in.log.session(proc)
	if session == "" {
		return "", fmt.Errorf("%s has no session", workerName(i))
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	in.log.Add(history.Event{Proc: proc, Type: history.Expire, ID: session})
	err := in.local.Expire(ctx, session)
	if err == nil {
		in.log.Add(history.Event{Proc: proc, Type: history.Expired, ID: session})
	}
	return fmt.Sprintf("session %s of %s", session, workerName(i)), err
}

func compact(ctx context.Context, in *injection) (string, error) {
	compactOnce := func() error {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		return in.cluster.Admin().Compact(ctx)
	}
	in.repeat(50*time.Millisecond, 300*time.Millisecond, func() { _ = compactOnce() }) // other faults can interfere
	return "several times per second", compactOnce()
}

func rollingRestart(ctx context.Context, in *injection) (string, error) {
	in.background.Go(func() {
		for i := range cluster.EnsembleSize {
			_ = in.cluster.Server(i).Stop(syscall.SIGTERM) // Stop kills the server if it times out
			if in.cluster.Server(i).Start() != nil || in.cluster.Admin().AwaitHealth(ctx) != nil {
				return // the recovery after the fault reports any problem
			}
		}
	})
	return "all servers, one at a time", nil
}

// newAddresses imitates a rolling update on Kubernetes, after which none of the servers' old addresses works.
func newAddresses(ctx context.Context, in *injection) (string, error) {
	in.background.Go(func() {
		for i := 0; i < in.cluster.Size() && in.err == nil; i++ {
			in.err = in.cluster.Server(i).Recreate()
			if in.err == nil {
				in.err = in.cluster.Admin().AwaitHealth(ctx)
			}
		}
	})
	return "all servers, one at a time", nil
}

func fullRestart(_ context.Context, in *injection) (string, error) {
	var all sync.WaitGroup
	for i := range cluster.EnsembleSize {
		all.Go(func() { _ = in.cluster.Server(i).Stop(syscall.SIGKILL) })
	}
	all.Wait()
	in.onHeal(func() error {
		var err error
		for i := range cluster.EnsembleSize {
			err = errors.Join(err, in.cluster.Server(i).Start())
		}
		return err
	})
	return "all servers at once", nil
}

func diskFull(_ context.Context, in *injection) (string, error) {
	if err := in.local.FillDisk(); err != nil {
		return "", err
	}
	i := in.local.Disk
	in.onHeal(func() error {
		if !in.local.Running(i) {
			in.log.note("%s exited while its disk was full", memberName(i))
		}
		err := in.local.ClearDisk()
		return errors.Join(err, in.cluster.Server(i).Stop(syscall.SIGKILL), in.cluster.Server(i).Start())
	})
	return memberName(i), nil
}

func shiftClock(_ context.Context, in *injection) (string, error) {
	i := in.randomWorker()
	seconds := oneOf(in.rand, -86400, -3600, -5, 5, 3600, 86400)
	in.pool.send(i, fmt.Sprintf("clock %d", seconds))
	in.onHeal(func() error {
		in.pool.send(i, "clock 0")
		return nil
	})
	return fmt.Sprintf("%s's clock is shifted by %v", workerName(i), time.Duration(seconds)*time.Second), nil
}
