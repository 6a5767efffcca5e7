package recipes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/text/errdetail"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A register stores the highest build number that a lock has admitted. A waiter at the front of the queue compares its
// number with it, and raises it before the grant. The register is only ever raised, so a late write cannot admit an old
// build. The checks before and during the wait merely let a waiter give up sooner.

// MaxBuild is the largest value of MutexOptions.Build, and the largest integer that every JSON parser reads exactly.
const MaxBuild = 1<<53 - 1

// A SupersededError identifies the newer build that a waiter gave way to. It matches [ErrSuperseded].
type SupersededError struct {
	Name    string
	Build   uint64 // the caller's number
	Newer   uint64 // the higher number
	By      Owner  // the owner of the newer build; treat it as untrusted
	Waiting bool   // the newer build had not acquired the lock yet
}

// Error implements the error interface.
func (e *SupersededError) Error() string {
	state := "has already acquired the lock"
	if e.Waiting {
		state = "is waiting for the lock"
	}
	return fmt.Sprintf("lock %q: build %d is superseded by build %d of %s, which %s", e.Name, e.Build, e.Newer, e.By, state)
}

// Unwrap returns [ErrSuperseded], for [errors.Is].
func (e *SupersededError) Unwrap() error { return ErrSuperseded }

func buildRegister(c *Client, name string) *Register[uint64] {
	return &Register[uint64]{client: c, name: name, queue: driver.Queue{Space: driver.SpaceBuild, Name: name}}
}

// LatestBuild returns the highest build number that has acquired the named lock, with its owner and time; see
// MutexOptions.Build. The value is 0 if there is none. It returns [ErrInvalid] and the errors of [Register.Get].
func (c *Client) LatestBuild(ctx context.Context, name string) (Versioned[uint64], error) {
	if err := validateName(name); err != nil {
		return Versioned[uint64]{}, err
	}
	return buildRegister(c, name).Get(ctx)
}

// ResetBuild deletes the result of [Client.LatestBuild], so that the lock admits any number next. Use it after the
// numbering has restarted, or a lock was retired. It writes an audit entry with the reason, which may be empty, and
// returns [ErrInvalid] and the errors of [Register.Delete].
func (c *Client) ResetBuild(ctx context.Context, name, reason string) error {
	if err := validateName(name); err != nil {
		return err
	}
	register := buildRegister(c, name)
	stored, latest, err := register.read(ctx)
	if stored.ID == "" { // otherwise, delete even a malformed value
		return err
	}
	if _, err := c.store.Swap(ctx, stored, nil); err != nil {
		return register.wrapError("remove", err)
	}
	c.auditOrWarn(ctx, Act{Do: ActReset, Kind: KindLock, Name: name, Before: buildText(latest.Value), After: "no build", Reason: reason})
	return nil
}

func buildText(build uint64) string { return "build " + strconv.FormatUint(build, 10) }

// supersededBy returns a *SupersededError if e has a higher number than the caller. It may be a holder or a waiter.
func (l *lockable) supersededBy(e driver.Entry) error {
	if meta, _ := decodeMeta(e.Value); meta.Build > l.build && meta.Declined == notWithdrawn {
		return &SupersededError{Name: l.name, Build: l.build, Newer: meta.Build, By: meta.Owner, Waiting: true}
	}
	return nil
}

// checkBuild reads the lock's register, and returns a *SupersededError if there is a newer build.
func checkBuild(ctx context.Context, l *lockable) (Snapshot[uint64], error) {
	latest, err := buildRegister(l.client, l.name).Snapshot(ctx)
	switch {
	case err != nil:
		return latest, err
	case latest.Value > l.build:
		return latest, &SupersededError{Name: l.name, Build: l.build, Newer: latest.Value, By: latest.By}
	}
	for _, scope := range waiterScopes(l.name) {
		entries, err := l.client.list(ctx, scope)
		if err != nil {
			return latest, fmt.Errorf("%s: %w", l.describe(), err)
		}
		for _, e := range entries {
			if err := l.supersededBy(e); err != nil {
				return latest, err
			}
		}
	}
	return latest, nil
}

// runUnlessSuperseded is run for a caller that gives way to newer builds.
func (a *acquisition) runUnlessSuperseded(ctx context.Context) (*Hold, error) {
	l := a.lock
	early, cancel := context.WithTimeout(ctx, l.client.opts.ConnectTimeout)
	_, err := checkBuild(early, l)
	cancel()
	if err != nil && !errors.Is(err, ErrUnavailable) { // the wait handles an outage
		return nil, err
	}
	waitCtx, stop := abortOn(ctx, l.watchBuilds(driver.SpaceLock), l.watchBuilds(driver.SpaceWait))
	defer stop()
	hold, err := a.run(waitCtx)
	if cause := context.Cause(waitCtx); err != nil && ctx.Err() == nil && cause != nil {
		return nil, cause
	}
	return hold, err
}

// watchBuilds returns a monitor that aborts the wait when a newer build appears in the given space.
func (l *lockable) watchBuilds(space string) waitMonitor {
	return func(ctx context.Context, abort context.CancelCauseFunc) {
		_ = l.client.reader.Watch(ctx, driver.Scope{Space: space, Name: l.name}, func(ev driver.Event) { // admitBuild reports a lack of access
			if err := l.supersededBy(ev.Entry); err != nil && ev.Type == driver.Put {
				abort(err)
			}
		})
	}
}

// admitBuild records the build number of an entry at the front of the queue, unless it is superseded. On error, it leaves
// the queue.
func (qe *queueEntry) admitBuild(ctx context.Context) error {
	l := qe.lock
	requests, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(qe.session.ctx, cancel)()
	for backoff := (retry.Backoff{}); ; backoff.Wait(requests) {
		err := l.recordBuild(requests)
		switch lost := qe.lossError(); {
		case err == nil:
			return nil
		case errors.Is(err, ErrSuperseded), errors.Is(context.Cause(ctx), ErrSuperseded):
			qe.withdraw(withdrawnForBuild)
			awaitRemovals(ctx, qe.session.pendingRemovals(l.queue)) // if the process exited first, the entry would look like a lost hold
			return err
		case lost != nil:
			err = lost
		case ctx.Err() != nil:
			err = fmt.Errorf("%s: %w", l.describe(), errdetail.Errorf(ErrUnavailable, "no reply to the request to check the build number: %w", ctx.Err()))
		case errors.Is(err, driver.ErrConflict), errors.Is(err, ErrUnavailable) && !isPermanent(err):
			continue
		}
		qe.leave()
		return err
	}
}

// recordBuild is one attempt of admitBuild.
func (l *lockable) recordBuild(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, l.client.opts.ConnectTimeout)
	defer cancel()
	latest, err := checkBuild(ctx, l)
	if newer := (*SupersededError)(nil); errors.As(err, &newer) && l.rollback != "" {
		err = l.client.NoteAct(ctx, Act{
			Do: ActRollback, Kind: cmp.Or(l.kind, KindLock), Name: l.name, Before: buildText(newer.Newer), After: buildText(l.build),
			Reason: l.rollback, By: l.owner,
		})
	}
	if err == nil && latest.Value < l.build {
		_, err = latest.Swap(ctx, l.build)
	}
	return err
}
