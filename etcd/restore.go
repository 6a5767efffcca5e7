package etcd

import (
	"context"
	"errors"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/connectivity"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A cluster that is restored from a backup keeps the leases of that time, so a session can be renewed although
// its entries are no longer what the client believes. A released entry is back and blocks its lock for as long as
// the session lives, or a holder's entry is missing. Such a session has to end.
//
// The revision goes backward in a restore, unless the operator has bumped it or other clients have written enough
// since. So the session also verifies its own writes whenever it has had to reconnect.

var errRestored = &driverError{driver.ErrSessionOver, errors.New("etcd lost acknowledged writes, possibly because it was restored from a backup")}

// checkRevision returns errRestored if the current revision, from a write or a linearizable read, is less than
// the one that the store had seen before it sent the request.
func (s *store) checkRevision(seen, current int64) error {
	if current >= seen {
		return nil
	}
	s.seen.CompareAndSwap(seen, current) // the next session starts from the restored state
	return errRestored
}

// verifyAfterReconnects requests a verification whenever the state of the client's connection changes.
func (s *session) verifyAfterReconnects() {
	conn := s.store.client.ActiveConnection()
	for state := connectivity.Ready; conn.WaitForStateChange(s.ctx, state); {
		state = conn.GetState()
		s.verifySoon()
	}
}

// verifySoon ends the session if etcd has lost its writes, and otherwise restarts the watches. The check runs in the
// background, so that it never delays a renewal.
func (s *session) verifySoon() {
	if !s.hasKey() || s.verifications.Add(1) > 1 {
		return
	}
	s.running.Go(func() {
		for backoff := (retry.Backoff{}); s.ctx.Err() == nil; backoff.Wait(s.ctx) {
			requested := s.verifications.Load()
			err := s.verify(s.ctx)
			if errors.Is(err, driver.ErrSessionOver) {
				s.end()
				return
			}
			if (err == nil || isPermanent(err)) && s.verifications.CompareAndSwap(requested, 0) {
				// A restore can go unnoticed. A watch that resumed at its old revision would then skip events.
				s.store.health.restartWatches()
				return
			}
		}
	})
}

// verify returns errRestored if the revision has gone backward, or if a confirmed Enter or Leave was undone.
func (s *session) verify(ctx context.Context) error {
	ctx, cancel := s.store.attemptContext(ctx)
	defer cancel()
	if err := s.verifyEntered(ctx); err != nil {
		return err
	}
	return eachLease(ctx, s.leases.all(), s.verifyLeft)
}

func (s *session) verifyEntered(ctx context.Context) error {
	seen, confirmed := s.store.seen.Load(), s.dedup.versions()
	resp, err := s.store.api().Get(ctx, s.dedup.prefix, clientv3.WithPrefix())
	if err != nil {
		return s.store.mapError(err)
	}
	if err := s.store.checkRevision(seen, resp.Header.Revision); err != nil {
		return err
	}
	for _, kv := range resp.Kvs {
		if kv.Version >= confirmed[string(kv.Key)] {
			delete(confirmed, string(kv.Key))
		}
	}
	if len(confirmed) > 0 {
		return errRestored
	}
	return nil
}

func (s *session) verifyLeft(ctx context.Context, id clientv3.LeaseID) error {
	lease, err := s.store.api().TimeToLive(ctx, id, clientv3.WithAttachedKeys())
	if err != nil {
		return s.store.mapError(err)
	}
	for _, raw := range lease.Keys {
		key := string(raw)
		if strings.HasPrefix(key, s.store.tailPrefix()) || !s.names.isRemoved(key) {
			continue
		}
		// The lease's keys are not read linearizably, and the entry may have been removed since.
		resp, err := s.store.api().Get(ctx, key, clientv3.WithCountOnly())
		if err != nil {
			return s.store.mapError(err)
		}
		if resp.Count > 0 {
			return errRestored
		}
	}
	return nil
}
