//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"

	"github.com/lockctl/lockctl/chaos/internal/cluster"
	"github.com/lockctl/lockctl/chaos/internal/history"
)

// cliName is the name of the lock that a cliHolder holds, and its label.
const cliName = "lockctl-hold"

// A cliHolder is a "lockctl hold" command that must keep its lock throughout a run. It tolerates less than a worker,
// because it stops its child well before the deadline.
type cliHolder struct {
	client   cluster.Client
	stopping atomic.Bool
	exited   chan struct{}
}

// startCLIHolder sets r.cli, and waits until the command holds its lock.
func (r *run) startCLIHolder(ctx context.Context) error {
	i := r.options.cliClient()
	client, err := r.cluster.StartClient(i, cluster.CLICommand,
		"hold", "--backend", r.cluster.URL(i), "--label", cliName, cliName, "--", r.cluster.Program(), cluster.IdleCommand)
	if err != nil {
		return err
	}
	h := &cliHolder{client: client, exited: make(chan struct{})}
	go func() {
		defer close(h.exited)
		if err := client.Wait(); !h.stopping.Load() {
			r.log.Add(history.Event{Type: history.Interrupted, Proc: cliName, Err: fmt.Sprint(err)})
		}
	}()
	r.cli = h
	ctx, cancel := context.WithTimeout(ctx, warmUpTimeout+r.options.Margin)
	defer cancel()
	for {
		held, err := r.holdsOrWaits(ctx, cliName, cliName)
		if held {
			return nil
		}
		if retry.Sleep(ctx, 200*time.Millisecond) != nil || isClosed(h.exited) {
			return errors.Join(errors.New("lockctl hold did not acquire its lock"), err)
		}
	}
}

// stopCLIHolder shuts the command down, if there is one, and checks that it has released its lock.
func (r *run) stopCLIHolder(ctx context.Context) error {
	if r.cli == nil || isClosed(r.cli.exited) {
		return nil
	}
	if err := r.cli.stop(syscall.SIGTERM); err != nil {
		return err
	}
	return r.checkReleased(ctx, cliName, cliName)
}

func (h *cliHolder) stop(sig syscall.Signal) error {
	h.stopping.Store(true)
	err := h.client.Stop(sig)
	<-h.exited
	return err
}
