package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/recipes"
)

func (a *app) holdCommand() *cobra.Command {
	o := holdOptions{}
	cmd := &cobra.Command{
		Use:     "hold NAME... [flags] [-- CMD ARGS...]",
		Aliases: []string{"lock"},
		Short:   "Run a command while holding a distributed lock",
		Long: `Acquire a distributed lock, run a command, and release the lock when the command and its
child processes have exited. If the lock is held, wait for it. Without a command, hold the
lock until interrupted.

With several names, acquire all of the locks or none; this requires a command. With --at-most
or --permits, the lock is a semaphore that allows several concurrent holders.

If a lock cannot be renewed, the command and its child processes receive SIGTERM, and then
SIGKILL before the lock expires. If the lock is broken, or the store loses it, they are terminated as
soon as lockctl detects the loss.

The command receives these environment variables:
  LOCKCTL_NAME      name of the lock (not set with several locks)
  LOCKCTL_TOKEN     fencing token (not set with several locks)
  LOCKCTL_NAMES     names of all locks, one per line
  LOCKCTL_TOKENS    fencing tokens of all locks, one per line
  LOCKCTL_OWNER     identity of the holder
  LOCKCTL_DEADLINE  time at which the hold expires unless it is renewed

lockctl exits with the command's exit code, 128+n if signal n killed it, or:
   64  invalid input
   69  backend unavailable
   75  lock not acquired (--try, --timeout), or an operator removed this waiter
   76  lock lost while it was held
   77  access denied
  126  command cannot be run
  127  command not found`,
		Example: `  lockctl hold jobs/daily -- ./backup.sh
  lockctl hold jobs/daily --try -- ./backup.sh || test $? -eq 75   # skip if already running
  lockctl hold deploy --timeout 10m --label "release 1.4" -- make deploy
  lockctl hold --shared index -- ./search.sh
  lockctl hold --at-most 4 api/imports -- ./import.sh
  lockctl hold accounts/ann accounts/bob -- ./transfer.sh`,
		Args: cobra.MatchAll(arguments(1, 1<<10), noLockSubcommand),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := o.set(args, cmd.ArgsLenAtDash(), cmd.Flags().Changed); err != nil {
				return err
			}
			return a.hold(cmd.Context(), o)
		},
	}
	o.addFlags(cmd.Flags())
	return cmd
}

func (o *holdOptions) addFlags(flags *pflag.FlagSet) {
	flags.BoolVar(&o.try, "try", false, "fail immediately if the lock is not available")
	waitFlags(flags, &o.timeout)
	o.flags(flags, "`DURATION` after which the lock of a crashed holder expires")
	flags.BoolVar(&o.shared, "shared", false, "acquire a shared (read) lock, which other --shared holders can hold at the same time")
	flags.IntVar(&o.limit, "at-most", 0, "total `NUMBER` of permits in the semaphore; required on first use\n(default: the stored limit)")
	flags.IntVar(&o.limit, "limit", 0, "`NUMBER`: deprecated alias for --at-most")
	flags.IntVarP(&o.permits, "permits", "n", 1, "`NUMBER` of semaphore permits to acquire")
	flags.DurationVar(&o.minHold, "min-hold", 0, "minimum `DURATION` to hold the lock, even if the command exits sooner")
	flags.DurationVar(&o.maxHold, "max-hold", 0, "maximum `DURATION` to hold the lock; the command is terminated when the limit is reached")
	flags.StringVar(&o.path, "path", "", "etcd or ZooKeeper `PATH` to lock, for sharing a lock with programs such as etcdctl or Curator; "+
		"NAME is then used only in messages")
	flags.BoolVar(&o.releaseWhenAsked, "release-when-asked", false,
		"on a release request (lockctl ask), send SIGTERM to the command and release the lock")
	rare(flags, "limit", "min-hold", "max-hold", "path", "release-when-asked")
}

// holdOptions are the flags and arguments of hold.
type holdOptions struct {
	sessionOptions            // but for name
	names            []string // sorted
	try              bool
	shared           bool
	semaphore        bool // it has permits
	permits          int
	limit            int           // of permits; 0: the one that is stored
	minHold          time.Duration // 0: none
	maxHold          time.Duration // 0: none
	path             string        // "": made from the name
	releaseWhenAsked bool
}

// set takes the arguments, of which those from dash on stood behind "--", and
// checks what can be checked before anything is sent.
func (o *holdOptions) set(args []string, dash int, given func(flag string) bool) error {
	args, dash = nameFirst(args, dash)
	o.names = slices.Sorted(slices.Values(args[:max(dash, 1)]))
	limit := "at-most"
	if given("limit") {
		limit = "limit"
	}
	o.semaphore = given("permits") || given(limit)
	several := len(o.names) > 1
	if several {
		args, dash = args[dash-1:], 1
	}
	if err := o.sessionOptions.set("hold NAME", "lock", args, dash, given); err != nil {
		return err
	}
	for i := range o.names[1:] {
		if o.names[i] == o.names[i+1] {
			return usageError("lock %q is specified twice", o.names[i])
		}
	}
	switch {
	case given("timeout") && o.try:
		return usageError("--try and --timeout are mutually exclusive")
	case given("limit") && given("at-most"):
		return usageError("--limit is an alias for --at-most: specify only one")
	case o.semaphore && o.shared:
		return usageError("--shared cannot be combined with --at-most or --permits")
	case o.semaphore && several:
		return usageError("--at-most and --permits require a single lock name")
	case given("path") && o.path == "":
		return usageError("--path must not be empty")
	case given("path") && (several || o.semaphore || o.shared || o.releaseWhenAsked):
		return usageError("--path requires a single lock name and cannot be combined with --shared, --at-most, --permits or --release-when-asked")
	case given("permits") && o.permits < 1:
		return usageError("--permits must be at least 1, not %d", o.permits)
	case given(limit) && o.limit < o.permits:
		return usageError("--%s %d is less than the %s requested", limit, o.limit, count(o.permits, "permit"))
	case given("min-hold") && o.minHold <= 0:
		return usageError("--min-hold must be positive, not %v", o.minHold)
	case given("max-hold") && o.maxHold < leastTTL:
		return usageError("--max-hold must be at least %v, not %v", leastTTL, o.maxHold)
	case given("max-hold") && o.minHold > o.maxHold:
		return usageError("--min-hold %v must not exceed --max-hold %v", o.minHold, o.maxHold)
	}
	return nil
}

// hold waits for the locks, has them while the command runs, and releases them.
func (a *app) hold(ctx context.Context, o holdOptions) (err error) {
	s, err := a.startSession(ctx, o.sessionOptions, dialOptions{})
	if err != nil {
		return err
	}
	defer s.close(&err)
	waiting, stop := cancelOnSignal(ctx, s.signals)
	locks, err := s.acquire(waiting, o)
	stop()
	if err != nil {
		return because(waiting, err)
	}
	begun := time.Now()
	err = interruption(waiting) // a signal can come with the lock
	signalled := err != nil
	if err == nil {
		signalled, err = s.use(ctx, locks, o)
	}
	unlock := func(ctx context.Context) error {
		return s.unlock(ctx, locks, o, signalled && time.Since(begun) < o.minHold)
	}
	return s.giveUp(err, releaseTimeout+o.minHold, unlock, "released "+o.what())
}

// what is held, for messages.
func (o holdOptions) what() string {
	if len(o.names) == 1 {
		return fmt.Sprintf("lock %q", o.names[0])
	}
	quoted := make([]string, len(o.names))
	for i, name := range o.names {
		quoted[i] = fmt.Sprintf("%q", name)
	}
	return "locks " + strings.Join(quoted, ", ")
}

// acquire waits in line for the locks.
func (s *session) acquire(ctx context.Context, o holdOptions) (heldLocks, error) {
	if !o.try && o.path == "" {
		if err := s.checkNested(ctx, o.names, o.shared || o.semaphore); err != nil {
			return heldLocks{}, err
		}
		s.sayQueues(ctx, o.names)
	}
	var held *recipes.HeldError // from the last attempt
	take := func(ctx context.Context) (heldLocks, error) {
		locks, err := o.take(ctx, s.service)
		held = asHeld(err)
		return locks, err
	}
	var locks heldLocks
	var err error
	if o.try {
		locks, err = within(ctx, 0, o.what(), take)
	} else {
		locks, err = inLine(ctx, s, o.what(), take)
	}
	switch {
	case held != nil:
		err = s.explainHeld(ctx, o, held, err)
	case o.semaphore && errors.Is(err, recipes.ErrConflict):
		err = limitConflict(o.names[0], err)
	}
	return locks, err
}

// sayQueues tells what there is to wait for. If the service doesn't answer, the waiting itself will
// say so.
func (s *session) sayQueues(ctx context.Context, names []string) {
	if !s.tellsWaits() {
		return
	}
	for _, name := range names {
		if lock, err := s.service.Inspect(ctx, name); err == nil && len(lock.Holders()) > 0 {
			more := ""
			if waiters := len(lock.Waiters()); waiters > 0 {
				more = fmt.Sprintf(", with %s ahead", count(waiters, "waiter"))
			}
			s.say("waiting for lock %q, held by %s%s", name, listOwners(lock.Holders()), more)
		}
	}
}

// take takes the one lock, or all of several.
func (o holdOptions) take(ctx context.Context, s service) (heldLocks, error) {
	if unfenced, ok := s.(*recipes.UnfencedClient); ok {
		return o.takeUnfenced(ctx, unfenced)
	}
	locks := map[string]recipes.Locker[*recipes.Hold]{}
	for _, name := range o.names {
		lock, err := o.locker(s, name)
		if err != nil {
			return heldLocks{}, err
		}
		locks[name] = lock
	}
	if len(locks) == 1 {
		hold, err := lock(ctx, locks[o.names[0]], o.try)
		return heldLocks{hold, []namedHold{hold}}, err
	}
	multi, err := recipes.NewMulti(locks)
	if err != nil {
		return heldLocks{}, err
	}
	hold, err := lock(ctx, multi, o.try)
	if err != nil {
		return heldLocks{}, err
	}
	all := heldLocks{Held: hold}
	for _, name := range o.names {
		all.holds = append(all.holds, hold.Holds()[name])
	}
	return all, nil
}

func lock[H recipes.Held](ctx context.Context, l recipes.Locker[H], try bool) (H, error) {
	if try {
		return l.TryLock(ctx)
	}
	return l.Lock(ctx)
}

// takeUnfenced takes a lock of a store without fencing tokens.
func (o holdOptions) takeUnfenced(ctx context.Context, client *recipes.UnfencedClient) (heldLocks, error) {
	if err := o.checkLocksOnly(client); err != nil {
		return heldLocks{}, err
	}
	if len(o.names) > 1 {
		return heldLocks{}, usageError("%s does not support holding several locks at once because it has no fencing tokens", storeName(client))
	}
	m, err := client.Mutex(o.names[0], &recipes.LeaseMutexOptions{MinHold: o.minHold, MaxHold: o.maxHold})
	if err != nil {
		return heldLocks{}, err
	}
	hold, err := lock(ctx, m, o.try)
	return heldLocks{hold, []namedHold{hold}}, err
}

// locker is the lock that the options ask for.
func (o holdOptions) locker(s service, name string) (recipes.Locker[*recipes.Hold], error) {
	if leases, ok := s.(*recipes.LeaseClient); ok {
		if err := o.checkLocksOnly(s); err != nil {
			return nil, err
		}
		return leases.Mutex(name, &recipes.LeaseMutexOptions{MinHold: o.minHold, MaxHold: o.maxHold})
	}
	client := s.(*recipes.Client)
	options := &recipes.MutexOptions{Path: o.path, MinHold: o.minHold, MaxHold: o.maxHold}
	switch {
	case o.semaphore:
		s, err := client.Semaphore(name, o.limit, options)
		if err != nil {
			return nil, err
		}
		return s.Locker(o.permits), nil
	case o.shared:
		m, err := client.RWMutex(name, options)
		if err != nil {
			return nil, err
		}
		return m.RLocker(), nil
	}
	return client.Mutex(name, options)
}

// checkLocksOnly refuses options that a store of leases does not have.
func (o holdOptions) checkLocksOnly(s service) error {
	switch {
	case o.semaphore:
		return usageError("%s does not support semaphores: --at-most and --permits require etcd or ZooKeeper", storeName(s))
	case o.shared:
		return usageError("%s does not support shared locks: --shared requires etcd or ZooKeeper", storeName(s))
	case o.path != "":
		return usageError("%s uses the lock name as the key: --path requires etcd or ZooKeeper", storeName(s))
	case o.releaseWhenAsked:
		return errNotAsked(s)
	}
	return nil
}

func errNotAsked(s service) error {
	return usageError("%s does not support release requests: --release-when-asked requires etcd or ZooKeeper", storeName(s))
}

// heldLocks are one lock, or several that are held together.
type heldLocks struct {
	recipes.Held
	holds []namedHold // in the order of their names
}

// A namedHold is a *recipes.Hold or *recipes.UnfencedHold.
type namedHold interface {
	recipes.Held
	Name() string
}

// holdToken is the hold's fencing token as text, "" if it has none.
func holdToken(h namedHold) string {
	if fenced, ok := h.(interface{ Token() uint64 }); ok {
		return statejson.Token(fenced.Token())
	}
	return ""
}

func (h heldLocks) texts() (names, tokens []string) {
	for _, hold := range h.holds {
		names, tokens = append(names, hold.Name()), append(tokens, holdToken(hold))
	}
	return names, tokens
}

// tokens are the locks' tokens, for messages.
func (h heldLocks) tokens() string {
	_, tokens := h.texts()
	switch {
	case len(tokens) == 1 && tokens[0] == "":
		return "no fencing token"
	case len(tokens) == 1:
		return "fencing token " + tokens[0]
	}
	return "fencing tokens " + strings.Join(tokens, ", ")
}

// env tells the command of the locks. With several there is no token of all, so
// that none is taken for it.
func (h heldLocks) env() []string {
	names, tokens := h.texts()
	env := []string{"LOCKCTL_NAMES=" + strings.Join(names, "\n"), "LOCKCTL_TOKENS=" + strings.Join(tokens, "\n")}
	if len(h.holds) > 1 {
		return env
	}
	env = append(env, "LOCKCTL_NAME="+names[0])
	if tokens[0] == "" {
		return env
	}
	return append(env, "LOCKCTL_TOKEN="+tokens[0])
}

// use runs the command, or waits for a signal, while the locks are held. It reports whether a signal asked for the end.
func (s *session) use(ctx context.Context, locks heldLocks, o holdOptions) (signalled bool, err error) {
	asked, stop := s.hearRequests(locks.askable(), o.releaseWhenAsked, s.sayAsked)
	defer func() { signalled = stop() || signalled }()
	l := lease{Lease: locks, what: o.what(), env: locks.env()}
	if o.maxHold > 0 {
		l.maxHoldAt = time.Now().Add(o.maxHold)
	}
	if len(s.command) > 0 {
		s.detail("holding %s with %s", l.what, locks.tokens())
		ending, err := asked.run(l)
		return ending != nil, err
	}
	event := s.holdJSON("held", locks.holds[0])
	if s.json() {
		held, owner := event, locks.Owner()
		held.Owner, held.Deadline = &owner, locks.Deadline().UTC()
		if err := s.writeJSON(held); err != nil {
			return false, err
		}
	} else {
		s.say("holding %s with %s until interrupted", l.what, locks.tokens())
	}
	lost := asked.waitForSignal(ctx, l)
	if lost == nil {
		return true, nil
	}
	event.Event, event.Time, event.Error = "lost", time.Now().UTC(), lost.Error()
	return false, cmp.Or(s.writeIfJSON(event), l.lost(lost, ""))
}

// askable are those of the locks that others can ask for.
func (h heldLocks) askable() (all []askable) {
	for _, hold := range h.holds {
		if a, ok := hold.(askable); ok {
			all = append(all, a)
		}
	}
	return all
}

// sayAsked tells of a request for one of the locks.
func (s *session) sayAsked(hold askable, r recipes.Request) error {
	s.say("%s requested release of lock %q: %s", r.By, hold.Name(), r.Why)
	if len(s.command) > 0 {
		return nil // which has standard output
	}
	event, by := s.holdJSON("asked", hold.(namedHold)), r.By
	event.By, event.Reason = &by, r.Why
	return s.writeIfJSON(event)
}

// holdJSON is an event of a hold without a command.
func (s *session) holdJSON(event string, hold namedHold) eventJSON {
	return eventJSON{
		Event: event, Time: time.Now().UTC(), Backend: s.backend.name(), Engine: s.service.Engine(),
		Name: hold.Name(), Token: holdToken(hold),
	}
}

// unlock releases the locks. With --min-hold that can take long: who sends a signal
// meanwhile, or has sent one just before, is told so, and the next signal ends the wait.
func (s *session) unlock(ctx context.Context, locks heldLocks, o holdOptions, signalled bool) error {
	if o.minHold <= 0 {
		return locks.Unlock(ctx)
	}
	if !signalled {
		waiting, cancel := cancelOnSignal(ctx, s.signals)
		err := locks.Unlock(waiting)
		cancel()
		if !errors.Is(err, context.Canceled) {
			return err
		}
	}
	s.sayKeeping(o.what(), o.minHold)
	waiting, cancel := cancelOnSignal(ctx, s.signals)
	defer cancel()
	err := locks.Unlock(waiting)
	if errors.Is(err, context.Canceled) {
		return nil // closing the client, which comes next, releases it
	}
	return err
}

func (s *session) sayKeeping(what string, minHold time.Duration) {
	s.say("keeping %s until --min-hold %v has elapsed; send another signal to release it now", what, minHold)
}
