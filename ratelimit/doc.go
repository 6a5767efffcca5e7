// Package ratelimit is a distributed rate limiter: all processes share one budget in the backend, and requests
// for busy keys are admitted or rejected in memory.
//
//	limiter, err := ratelimit.New(client, "api", &ratelimit.Options{
//		Config: ratelimit.Config{Rate: ratelimit.PerSecond(100), Burst: 20},
//	})
//	…
//	defer limiter.Close(ctx)
//	d, err := limiter.Allow(ctx, tenant)
//	if err == nil && !d.OK { … d.RetryAfter … }
//
// A request spends one or more rate-limit tokens. Each key, such as a tenant ID, has its own budget of tokens,
// which a [Config] defines. The subpackages httplimit, echolimit and grpclimit provide middleware.
//
// # Modes and costs
//
// In [Leased] mode, the default, a process that uses a key heavily leases tokens in advance and spends them
// from memory, with one atomic operation per request. Such a busy key costs about one commit (a write to the
// backend) per process per [Config.Period], regardless of the rate. When a key with a large budget turns busy on
// several processes at once, each of them leases tokens with its first commit.
//
// Requests for other keys, and all requests in [Exact] mode, go to the backend. Admitting a request costs one
// commit, and rejecting one costs a read. While it is in use, a limiter also reads its configuration four times
// per second.
//
// A new key costs one request (two on ZooKeeper), because the limiter tries to create it without reading it first.
// A stored key costs one more if it was evicted from memory or last written by another process. Idle keys are deleted
// in the background, up to 100 per write.
//
// # Upper bound
//
// In any interval of length w, at most Burst + Rate·w + Slack tokens are spent. With the [Window] policy, at
// most Rate.Tokens + Slack are spent in any interval of length Rate.Per. A token counts as spent at some instant
// during the call that takes it. Process pauses, delays, crashes and lost replies never add tokens. For the
// effect of inaccurate clocks, see the Clocks section.
//
// # Lower bound
//
// These guarantees compare the limiter with an ideal limiter: a single central one that receives the same
// requests. While the backend is reachable:
//
//   - A caller that stays within half the rate and half the burst (or half the window's tokens) is never
//     rejected, no matter how its requests are spread over processes.
//   - Exact mode matches the ideal limiter, to within one token and the backend's latency. If a window spans
//     more than 256 commits, tokens can stay in it too long, by up to 1% of the window's length.
//   - A caller that waits for [Decision.RetryAfter] is admitted by any process, unless other callers use the
//     same key.
//   - Under sustained overload, a bucket admits about 99% as many requests as the ideal limiter, provided that
//     the backend keeps up. In Leased mode, a busy window falls short by a fraction of about Period/Rate.Per. If
//     that matters, set Period to 1% of the window or less.
//
// The lower bound requires that wall clocks are synchronized, that [Options.Strict] is off, and that the burst
// is at least the rate times the latency of one decision. A process that crashes forfeits its leased tokens,
// which are about as many as it spent in its last period, or enough for about 40 requests if the key has just
// turned busy.
//
// # Other guarantees
//
//   - Under overload, busy processes and waiters get max-min fair shares of the rate. Waiters in one process are
//     served in FIFO order.
//   - A process returns its unused tokens within a few periods, and when it closes the limiter.
//   - If the reply to a write is lost, the process can still determine whether the write was applied, unless 16
//     other processes have written since or the decision timed out. In those cases, the write's tokens are
//     forfeited. They are never spent twice.
//   - A process that is using the limiter applies a new configuration within a second, and returns any tokens
//     that exceed its new share.
//
// With [Config.Shadow], these bounds apply to the requests without [Decision.ShadowDenied].
//
// # Limitations
//
//   - In Leased mode, once usage exceeds half the limit, a request may be rejected while another process holds
//     unspent tokens. After tokens run short, a busy process rejects requests locally for up to a period, and
//     its waiters receive tokens in batches.
//   - Requests are not ordered across processes.
//   - In Exact mode, processes race to write. One that writes continuously leaves gaps for the others, which can delay a
//     request by about the duration of a write.
//   - With [FailOpen] or [Decay], requests that are admitted while the backend is unreachable are in addition
//     to the limit.
//   - If a [Reservation] is ready but Wait is not called, its tokens expire after about a second. A later call
//     to Wait then waits for new ones.
//   - The processes that used a key delete its stored state once its budget is full again. The state remains
//     until [Prune] is called if they all exit first, or if the key was used only with [Take]. A process leaves at
//     most [Options.MaxIdleKeys] keys to refill, and stores no new keys beyond that.
//   - On Redis, such state expires 10 s after its budget is full again, so Prune is unnecessary. If the limit is
//     lowered after all processes that used a key have exited, the key still expires by the old limit, which can
//     refill its budget once. So can a failover or restart that loses writes, or a jump of the server's clock.
//
// # Clocks
//
// Processes measure the time between each other's writes with their wall clocks, because no limiter can meet the
// lower bound without a shared clock. If the clocks differ by δ, the limiter can admit up to Rate·δ extra tokens
// in an interval, but never more than one extra burst. The error does not accumulate.
//
// A process sets [State.ClockSkew] if it detects that its own clock has jumped, or that clocks differ by more
// than 50 ms or the time to refill half a token, whichever is longer. For the next ten minutes, the key behaves
// as with Options.Strict, with one exception: a process that uses the key for the first time estimates the age
// of the key's stored state by the wall clock. A wrong clock can therefore refill the bucket once at that point.
// On ZooKeeper, the server's timestamps guard against this, at the cost of one more commit per process.
//
// With Options.Strict, only monotonic clocks measure time. Their rates must differ by no more than 5%. A process
// still uses its wall clock to detect that the machine was suspended. If that clock was also set back, one extra
// burst may be admitted.
//
// # Burst, slack and period
//
// Leased tokens take up room in the bucket until they are reported as spent. A process therefore leases tokens
// for Period or for the time it takes to refill a third of Burst + Slack, whichever is shorter. To reduce the
// number of commits with a small burst, set [Config.Slack].
//
// # Errors
//
// This package returns the errors of package recipes. An unreachable backend is not an error; see
// [Decision.Degraded]. A call does fail if access is denied, the limiter is closed, the limiter has no
// configuration ([ErrUnset]), its name refers to data that another program has stored, or there is no room
// for a new key ([recipes.ErrFull]).
//
// A request for more tokens than the limiter's capacity can never succeed. Wait and Reserve return [ErrTooMany].
// Allow and Take return a rejection whose RetryAfter is [Never] and whose Err method returns ErrTooMany.
//
// [recipes.ClientOptions.Trace] receives every decision.
//
// # Storage
//
// A limiter's state is stored in a register in the space "rate" (see [recipes.NewRegisterIn]).
package ratelimit
