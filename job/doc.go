// Package job provides distributed cron: it runs a scheduled job once across a fleet, rather than once per
// process.
//
// A tick is a time at which the job is scheduled, and a run is one execution of the job's work for a tick.
// Every process creates the job with the same schedule and calls [Job.Run]. One process does the work, and
// the backend records which ticks have been handled.
//
//	j, err := job.New(client, "reports/daily", &job.Options{Cron: "0 3 * * *"})
//	…
//	err = j.Run(ctx, func(ctx context.Context, run *job.Run) error {
//		return report(ctx, run.Tick, run.Token)
//	})
//
// A job is a lock whose holder runs the ticks. "lockctl ls", "lockctl show" and the console list it with the
// kind "job". A job and a [recipes.Mutex] with the same name exclude each other. [Inspect] and
// "lockctl job NAME --state" report the last tick, the next tick and the run in progress.
//
// # Guarantees
//
//   - Before a run starts, its process claims the tick with a compare-and-swap on the job's state. The claim
//     fails if a holder with a higher fencing token has written the state. A tick therefore never has more
//     than one first attempt across the fleet, regardless of clock skew, process pauses and expired
//     sessions. With [AtMostOnce], there are no further attempts.
//   - With [AtLeastOnce], a tick is retried if its run fails or its process dies or loses the lock, up to
//     MaxAttempts attempts in total. An attempt counts as soon as it starts, unless it fails during a shutdown.
//   - A run's context is canceled before another process can start any run of the job. The lock is not
//     released until the work function returns, even during shutdown.
//   - The outcome of a run is recorded only if its process holds the lock and no other process has handled
//     the tick in the meantime. A run that returns nil after its context was canceled does not count as completed.
//   - The last tick and its outcome persist even if every process exits.
//   - By default, the latest tick that an outage has delayed still runs. [State.Skipped] reports the ticks that
//     were skipped for being late.
//   - A new job or schedule starts with its next tick, after the ticks that the previous schedule still owed.
//
// # Limitations
//
//   - With AtMostOnce, a tick is lost if its process dies after claiming it.
//   - With AtLeastOnce, work is repeated if a process dies after finishing a run but before recording it.
//     Use [Run.Tick] as an idempotency key, and [Run.Token] to reject writes from a process that was paused.
//   - A stopped or suspended process cannot check its context (see package recipes). When it resumes, its
//     run may overlap with another process's run of a later tick.
//   - Ticks follow the lock holder's clock. If that clock is wrong, they run late by the same amount, or
//     up to a minute early.
//   - With [SkipMissed], a tick is skipped if no process acquires the lock within [Options.Grace] of it.
//
// # Why one process runs every tick
//
// All processes wait for one lock, and the holder runs every tick until it exits. The alternative is for all
// processes to wake at each tick and race for a lock. The two designs compare as follows:
//
//   - Cost. With one holder, a tick costs two commits and two reads of the state, regardless of the number of
//     processes, and only keep-alives are sent between ticks. In a race, every process reads at every tick, and
//     those that arrive simultaneously also commit.
//   - Clock skew. Only one clock matters at a time. In a race, the fastest clock always wins, and a process
//     with a slow clock can find the lock already released. Here, such a process finds the tick recorded.
//   - Fairness. The first process to arrive runs all ticks. To spread heavy work, set [Options.Rotate], which
//     hands over the lock after each tick at the cost of two more commits and a few reads.
//
// The drawback is slower failover. If the holder dies, the next tick is delayed until the holder's session
// expires, which takes at most one TTL. In a race, another process would run that tick immediately.
//
// # Time
//
// Ticks depend only on the time. They are either multiples of Every since the Unix epoch, or the times that
// match the cron expression in its time zone (UTC by default). While waiting for a tick, the holder checks
// the clock every ten seconds, so it notices if the clock was set or the machine was suspended.
//
// Setting the clock back never repeats a tick: the job resumes when the clock passes the last tick. A holder
// whose clock is more than a minute ahead of the backend's warns, and follows the backend's. If that clock was ahead
// too, or the backend does not reveal it, the last tick is in the future, and nothing runs until then or until a [Reset].
//
// An expression that restricts both the day of the month and the day of the week matches days that satisfy
// either field. So does "0 3 */2 * 1", as in Kubernetes, although crontab(5) would require both there. Day 1 of the
// week is Monday. In Quartz it is Sunday, so write the days of a Quartz expression as names.
//
// An expression that specifies hours neither skips nor repeats a tick at a daylight saving time transition.
// A tick in the skipped hour is shifted forward (02:30 becomes 03:30), and a tick in the repeated hour runs
// only at the first occurrence. This differs from github.com/robfig/cron, which parses the expressions but
// would skip the former tick and run the latter twice. An expression that matches every hour follows elapsed
// time.
//
// # Failures
//
// While the backend is unreachable, no tick is claimed, and a run in progress continues until the lock is
// lost. Afterward, [Options.Missed] determines what happens to the missed ticks. Job.Run retries until its
// context is done, and reports the outage to [Options.Notify]. Errors are those of package recipes.
//
// A run fails if its work function returns an error or panics. The job continues, and logs the failure with package
// log/slog; see [Options.Notify]. A panic on another goroutine that the run has started still crashes the program.
//
// A run that hangs blocks all later ticks. [Options.MaxRun] cancels a run's context after a timeout, and
// [Options.Overrun] is called when a run blocks the next tick.
//
// [recipes.ClientOptions.Trace] receives the duration and error of every run.
//
// # Compatibility
//
// A job's state is stored in a register that has the job's name, in the space "job" (see
// [recipes.NewRegisterIn]). Processes with different options can share a job; the options of the lock holder
// apply. If a new holder's schedule differs from the stored one, it replaces the stored schedule.
// Schedules are compared by their ticks, so "@hourly" equals "@every 1h",
// and Etc/UTC equals UTC.
//
// Each process publishes its schedule in its queue entry. A waiting process reports [ScheduleDiffers] if the
// holder has another one. It reads the wait queue once, or about every 10 seconds for as long as the processes
// there disagree.
package job
