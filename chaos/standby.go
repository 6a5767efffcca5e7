//go:build linux

package main

import (
	"context"
	"slices"
	"time"
)

const failoverFault = "failover"

// standbyFaults returns the faults for PostgreSQL with a synchronous standby. The list is short, so that failovers are
// frequent. The run on a single server covers the other faults.
func standbyFaults() []fault {
	shared := []string{"crash-server", "kill-client", "drop-replies"}
	return append([]fault{
		{failoverFault, failover, pastRequestTimeout},
		{"disconnect-standby", disconnectStandby, nearDeadline},
	}, slices.DeleteFunc(databaseFaults(), func(f fault) bool { return !slices.Contains(shared, f.name) })...)
}

// pastRequestTimeout is enough time for a blocked commit and its retry to reach the driver's timeout of 5 seconds.
func pastRequestTimeout(time.Duration) time.Duration { return 12 * time.Second }

// failover cuts the standby off, and promotes it when the fault ends. A write that the driver confirms in between is lost.
func failover(ctx context.Context, in *injection) (string, error) {
	cutOffStandby(ctx, in, in.local.Standby.Failover)
	return "the standby is cut off, and then promoted", nil
}

func disconnectStandby(ctx context.Context, in *injection) (string, error) {
	cutOffStandby(ctx, in, in.local.Standby.Reconnect)
	return "the standby is cut off, and then catches up", nil
}

// cutOffStandby disconnects the standby, and calls restore when the fault ends.
func cutOffStandby(ctx context.Context, in *injection, restore func(context.Context) error) {
	in.holder()
	in.local.Standby.Disconnect()
	in.onHeal(func() error {
		err := restore(ctx)
		if err != nil { // the nemesis would blame a concurrent fault, and the run could pass without a failover
			in.log.violation("incomplete", "cannot complete fault %s: %v", in.name, err)
		}
		return err
	})
}
