package job

import (
	"context"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

const (
	defaultMaxMissed   = 10
	defaultMaxAttempts = 3
	attemptsLimit      = 1000
	defaultGrace       = time.Minute
	defaultRetryPause  = 10 * time.Second
	defaultFinish      = 7 * time.Second // leaves time to record the outcome within the 10 s that Docker allows

	// maxTextLen is the maximum length of a cron expression or a stored error, in bytes.
	maxTextLen = 256
)

// Delivery determines whether a tick is retried when its run does not complete.
type Delivery int

// The delivery guarantees.
const (
	// AtMostOnce marks a tick as handled before its run starts. If the run fails or its process dies, the
	// tick is not retried.
	AtMostOnce Delivery = iota + 1
	// AtLeastOnce marks a tick as handled after its run returns nil. If the run fails or its process dies,
	// the current lock holder retries the tick, up to Options.MaxAttempts attempts in total.
	AtLeastOnce
)

// Missed is the policy for ticks that did not run on time because all processes were down, the backend was
// unreachable, the job was paused or frozen, or an earlier run was still in progress.
type Missed int

// The policies for missed ticks.
const (
	// SkipMissed does not run missed ticks. A tick counts as missed if it came due during an earlier run or is
	// older than Options.Grace.
	SkipMissed Missed = iota + 1
	// RunOnce runs only the latest missed tick, no matter how many were missed.
	RunOnce
	// RunEach runs each missed tick, oldest first. It runs at most the latest Options.MaxMissed ticks.
	RunEach
	// RunLate runs the latest tick however late it is, and skips the earlier ones. Like SkipMissed, it also skips a tick
	// that came due during an earlier run, and one that a pause or a freeze has delayed for longer than Options.Grace.
	RunLate
)

// Options specify when and how a job runs. All processes that share a job should use the same options.
// Exactly one of Every and Cron is required, so a nil *Options is invalid. All other fields are optional.
type Options struct {
	// Every is the interval between ticks, from 1 second to 366 days. Ticks are multiples of the interval
	// since the Unix epoch, so all processes agree on them. For example, an interval of 15 minutes ticks at
	// :00, :15, :30 and :45.
	Every time.Duration
	// Cron is a cron expression with five fields: minute, hour, day of the month, month and day of the week
	// (0 to 7, where 0 and 7 are Sunday, or SUN to SAT). An optional leading sixth field specifies the second.
	// If neither day field is "*", a day needs to match only one of them. An expression that other schedulers
	// read differently, such as AWS's "0 3 * * ? *", is invalid, and the error names its equivalent.
	//
	// The shorthands "@hourly", "@daily", "@weekly", "@monthly" and "@yearly" are also accepted, and
	// "@every 15m" is equivalent to setting Every. A prefix such as "CRON_TZ=Europe/Berlin " sets the time
	// zone.
	Cron string
	// Location is the time zone in which Cron is interpreted. Only its name is used, and the name must be in
	// the IANA time zone database. time.Local is not allowed, because it can differ between machines.
	// Defaults to UTC.
	Location *time.Location

	// Delivery determines whether an incomplete run is retried. Defaults to AtMostOnce.
	Delivery Delivery
	// MaxAttempts is the maximum number of attempts per tick with AtLeastOnce, from 1 to 1000. An attempt
	// counts as soon as it starts, so a run that crashes its process is not retried forever. An attempt that
	// fails during a shutdown does not count. Defaults to 3.
	MaxAttempts int
	// RetryPause is the delay between a failed attempt and the next one. There is no delay if the previous
	// attempt's process died. Defaults to 10 seconds.
	RetryPause time.Duration

	// Missed is the policy for missed ticks. Defaults to RunLate, or to SkipMissed if Grace is set.
	Missed Missed
	// MaxMissed is the maximum number of ticks that RunEach catches up on, from 1 to 1000. Defaults to 10.
	MaxMissed int
	// Grace is how late a tick can start before SkipMissed skips it. It should be longer than the session
	// TTL, which is how long it takes to replace a process that has died. Defaults to 1 minute.
	Grace time.Duration

	// MaxRun is the timeout for one run. When it elapses, the run's context is canceled with the cause
	// ErrMaxRun, and the attempt counts as failed even if the work function returns nil. A work function that
	// ignores the cancellation still blocks later ticks; see Overrun. Defaults to no timeout.
	MaxRun time.Duration
	// Finish is the grace period for shutdown. After the context passed to Job.Run is done, no new run starts,
	// and a run in progress has this long before its own context is canceled. Keep the process alive for that
	// period. A negative value cancels the run immediately. Defaults to 7 seconds.
	Finish time.Duration

	// MinHold is the minimum time for which the job's lock is held after a run starts. It also applies during
	// shutdown, so it can delay the return of Job.Run. It has no effect if the process dies. Defaults to 0.
	//
	// MinHold is not needed to stop a process with a slow clock from repeating a tick, because ticks are
	// recorded. With Rotate, it keeps the next holder from starting the next tick too soon after this one.
	MinHold time.Duration
	// Rotate passes the lock to the next waiter, if any, after each tick, so that the processes take turns.
	// By default, one process runs every tick until it exits.
	Rotate bool

	// Label is free-form text that is displayed next to the owner; see [recipes.Owner]. Defaults to the
	// label of the client's owner.
	Label string
	// Notify, if not nil, is called for each event, on the goroutine that called Job.Run. It must return
	// quickly. If it is nil, runs that fail, are abandoned or cannot be recorded are logged to the default
	// logger of package log/slog. A panic is logged in either case.
	Notify func(Event)
	// Overrun, if not nil, is called with an Overrun event when a run blocks the next tick, for example
	// because it hangs. It is called at most once per attempt, on another goroutine, while the run is still
	// in progress. It must return quickly.
	Overrun func(Event)
}

// Validate returns the error that [New] would return for these options.
func (o Options) Validate() error {
	_, err := o.plan()
	return err
}

// Next returns the schedule's first tick after the given time, in UTC, or the zero time if there is none within five
// years. It returns [recipes.ErrInvalid] if the schedule is invalid.
func (o Options) Next(after time.Time) (time.Time, error) {
	s, err := newSchedule(o)
	if err != nil {
		return time.Time{}, err
	}
	return s.next(after), nil
}

// plan validates the options and fills in the defaults.
func (o Options) plan() (*plan, error) {
	s, err := newSchedule(o)
	switch {
	case err != nil:
		return nil, err
	case o.Delivery < 0 || o.Delivery > AtLeastOnce:
		return nil, invalid("Delivery", fmt.Sprintf("is %d; must be AtMostOnce or AtLeastOnce", o.Delivery))
	case o.Missed < 0 || o.Missed > RunLate:
		return nil, invalid("Missed", fmt.Sprintf("is %d; must be RunLate, SkipMissed, RunOnce or RunEach", o.Missed))
	case o.MaxAttempts < 0 || o.MaxAttempts > attemptsLimit:
		return nil, invalid("MaxAttempts", fmt.Sprintf("is %d; must be between 1 and %d", o.MaxAttempts, attemptsLimit))
	case o.MaxMissed < 0 || o.MaxMissed > maxDue:
		return nil, invalid("MaxMissed", fmt.Sprintf("is %d; must be between 1 and %d", o.MaxMissed, maxDue))
	case o.RetryPause < 0:
		return nil, invalid("RetryPause", "must not be negative")
	case o.Grace < 0:
		return nil, invalid("Grace", "must not be negative")
	case o.MinHold < 0:
		return nil, invalid("MinHold", "must not be negative")
	case o.MaxRun < 0:
		return nil, invalid("MaxRun", "must not be negative")
	case o.Missed == 0 && o.Grace > 0:
		o.Missed = SkipMissed
	}
	return &plan{
		schedule: s, delivery: orDefault(o.Delivery, AtMostOnce), missed: orDefault(o.Missed, RunLate),
		maxMissed:   orDefault(o.MaxMissed, defaultMaxMissed),
		maxAttempts: orDefault(o.MaxAttempts, defaultMaxAttempts),
		grace:       orDefault(o.Grace, defaultGrace), retryPause: orDefault(o.RetryPause, defaultRetryPause),
	}, nil
}

func orDefault[T comparable](value, fallback T) T {
	var zero T
	if value == zero {
		return fallback
	}
	return value
}

// A Job is a handle through which a process takes part in a scheduled job. Create one with [New]. It sends no
// requests until it is used, does not need to be closed, and is safe for concurrent use. Each call to
// [Job.Run] joins the wait queue separately.
type Job struct {
	client      *recipes.Client
	name        string
	plan        *plan
	mutex       *recipes.Mutex
	state       *recipes.Register[record]
	control     *recipes.Register[control]
	minHold     time.Duration
	maxRun      time.Duration // 0 means no limit
	finishGrace time.Duration // Options.Finish
	rotate      bool
	notify      func(Event)
	overrun     func(Event)

	logsFailures bool // Options.Notify is nil
}

// New returns the job with the given name, which follows the rules of [recipes.Client.Mutex]. It sends no
// requests. It returns [recipes.ErrInvalid] if the name or an option is invalid, or if the schedule is
// missing, cannot be parsed or never matches.
func New(c *recipes.Client, name string, opts *Options) (*Job, error) {
	var o Options
	if opts != nil {
		o = *opts
	}
	p, err := o.plan()
	if err != nil {
		return nil, fmt.Errorf("job %q: %w", name, err)
	}
	mutex, err := c.Mutex(name, &recipes.MutexOptions{Label: o.Label, Kind: recipes.KindJob, Publish: entryMetadata{p.schedule.text}})
	if err != nil {
		return nil, fmt.Errorf("job: %w", err)
	}
	state, err := openRegister(c, name)
	if err != nil {
		return nil, err
	}
	control, err := openControl(c, name)
	if err != nil {
		return nil, err
	}
	logsFailures := o.Notify == nil
	if logsFailures {
		o.Notify = logUnknownOutcome
	}
	return &Job{
		client: c, name: name, plan: p, mutex: mutex, state: state, control: control, logsFailures: logsFailures,
		minHold: o.MinHold, maxRun: o.MaxRun, finishGrace: orDefault(o.Finish, defaultFinish),
		rotate: o.Rotate, notify: o.Notify, overrun: o.Overrun,
	}, nil
}

// openRegister returns the register that stores the named job's state.
func openRegister(c *recipes.Client, name string) (*recipes.Register[record], error) {
	state, err := recipes.NewRegisterIn[record](c, driver.SpaceJob, name)
	if err != nil {
		return nil, fmt.Errorf("job: %w", err)
	}
	return state, nil
}

// Name returns the name of the job.
func (j *Job) Name() string { return j.name }

// State returns the current state of the job. See [Inspect].
func (j *Job) State(ctx context.Context) (State, error) { return Inspect(ctx, j.client, j.name) }
