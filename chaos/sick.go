//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/cluster"
	"github.com/lockctl/lockctl/chaos/internal/witness"
	"github.com/lockctl/lockctl/internal/testing/slowdisk"
	"github.com/lockctl/lockctl/recipes"
)

// A sick follower still responds, unlike one that is stopped or disconnected.

const (
	stuckDiskFault = "stuck-disk"
	slowDiskFault  = "slow-disk"

	slowFlush   = time.Second
	followerLag = 2500 * time.Millisecond // per round trip to the leader
)

// A sickness starts a fault on a member. fired returns an error unless the fault has had its effect on that member.
type sickness func(in *injection, member int) (fired func() error, err error)

// sickFaults returns the faults of a follower that still responds.
func sickFaults(engine string, length func(ttl time.Duration) time.Duration) []fault {
	dial := func(ctx context.Context, addrs []string) (*recipes.Client, error) {
		return realDialer{URL: cluster.URL(engine, addrs)}.Dial(ctx)
	}
	witnessed := func(s sickness) injectFunc {
		return func(ctx context.Context, in *injection) (string, error) {
			config := witness.Config{Sick: in.follower(ctx), TTL: in.ttl, Dial: dial}
			for i := range in.cluster.Size() {
				config.Servers = append(config.Servers, in.cluster.Server(i).Addr())
			}
			return memberName(config.Sick), sicken(ctx, in, s, config, length(in.ttl))
		}
	}
	return []fault{
		{stuckDiskFault, witnessed(delayFlushes(slowdisk.Stuck)), length},
		{slowDiskFault, witnessed(delayFlushes(slowFlush)), length},
		{"lagging-follower", witnessed(delayReplication(dial)), length},
	}
}

// sicken puts clients on a member, makes it sick, and checks in the background that this costs them nothing.
func sicken(ctx context.Context, in *injection, s sickness, config witness.Config, length time.Duration) error {
	group, err := witness.Start(ctx, config)
	if err != nil {
		return err
	}
	in.onHeal(func() error {
		in.background.Wait()
		group.Close()
		return nil
	})
	fired, err := s(in, config.Sick)
	if err != nil {
		return err
	}
	in.background.Go(func() {
		report := group.Run(in.active, length)
		if in.active.Err() != nil {
			return
		}
		in.summary = fmt.Sprintf("%s: the longest delays on the sick server: %v", in.name, report)
		for _, failure := range report.Failures {
			in.log.violation("current", "during fault %s on %s: %s", in.name, memberName(config.Sick), failure)
		}
		in.err = fired()
	})
	return nil
}

func delayFlushes(delay time.Duration) sickness {
	return func(in *injection, member int) (func() error, error) {
		// If etcd's database got stuck along with its log, local reads would hang too, which is easier for a client to notice.
		var files []string
		if delay == slowdisk.Stuck {
			files = in.local.EtcdLogs(member)
		}
		disk, err := slowdisk.Start(in.local.PID(member), delay, files...)
		if err != nil {
			return nil, err
		}
		in.onHeal(disk.Stop)
		return func() error {
			if disk.Delayed() == 0 {
				return errors.New("the fault delayed no flush")
			}
			return nil
		}, nil
	}
}

func delayReplication(dial func(context.Context, []string) (*recipes.Client, error)) sickness {
	return func(in *injection, member int) (func() error, error) {
		in.local.Network.PeersOf(member).Delay(followerLag/2, 0)
		return func() error {
			ctx, cancel := context.WithTimeout(in.active, followerLag)
			defer cancel()
			c, err := dial(ctx, []string{in.cluster.Server(member).Addr()})
			if err == nil {
				defer c.Close()
				err = c.Connect(ctx)
			}
			if ctx.Err() == nil {
				return errors.Join(errors.New("the fault did not delay a client that has only the lagging server"), err)
			}
			return nil
		}, nil
	}
}
