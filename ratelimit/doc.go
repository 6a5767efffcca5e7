// Package ratelimit is a distributed rate limiter: all processes share one budget in the store, and busy keys are
// decided in memory.
//
//	limiter, err := ratelimit.New(client, "api", &ratelimit.Options{
//		Config: ratelimit.Config{Rate: ratelimit.PerSecond(100), Burst: 20},
//	})
//	…
//	defer limiter.Close(ctx)
//	d, err := limiter.Allow(ctx, tenant)
//	if err == nil && !d.OK { … d.RetryAfter … }
//
// In Leased mode, a process that uses a key heavily leases tokens ahead and spends each with one atomic operation. That
// costs about one commit per process and period, whatever the rate. Other requests, and all requests in Exact mode, are
// decided by the store: a commit to admit, a read to refuse. A limiter in use also reads its configuration four times
// per second. The subpackages httplimit, echolimit and grpclimit provide middleware.
//
// # Upper bound
//
// In any interval of length w, at most Burst + Rate·w + Slack tokens are spent. With the Window policy, at most
// Rate.Tokens + Slack are spent in any interval of length Rate.Per. A token counts as spent at some instant during the
// call that takes it. Pauses, delays, crashes and lost replies never add tokens. For clock errors, see Clocks.
//
// # Lower bound
//
// The reference is an ideal central limiter that receives the same requests. While the store is reachable:
//
//   - A client that stays within half the rate and half the burst (or half the window's tokens) is never refused,
//     however its requests are spread over processes.
//   - Exact mode matches the ideal limiter, within one token and the store's latency. A window that spans more than 256
//     commits may count tokens for up to 1% of its length too long.
//   - A lone client that waits for Decision.RetryAfter is admitted, by any process.
//   - Under sustained overload, a bucket admits about 99% of the ideal, if the store keeps up. A busy window in Leased mode loses about
//     Period/Rate.Per, so set Period to 1% of the window or less where that matters.
//
// These hold if wall clocks are synchronized, Options.Strict is off, and the burst is at least what the rate delivers
// during one decision. A process that crashes forfeits its lease, which is about what it used in its last period.
//
// # Other guarantees
//
//   - Under overload, busy processes and waiters get max-min fair shares of the rate. Waiters in one process are served
//     in order.
//   - A process returns its unused tokens within a few periods, and when it closes.
//   - A write whose reply was lost is recognized afterward, unless sixteen other processes have written since or the
//     decision timed out. Its tokens are then lost, never spent twice.
//   - A process in use follows a new configuration within a second, and returns tokens beyond its new share.
//
// # Limitations
//
//   - In Leased mode, a request beyond half the limit may be refused while another process holds unspent tokens. After a
//     shortage, a busy process refuses locally for up to a period, and its waiters receive tokens in batches.
//   - Requests are not ordered across processes.
//   - With FailOpen or Decay, requests admitted without the store are on top of the limit.
//   - A reservation that is ready but not waited for expires after about a second, and then waits again.
//   - A key's record is removed by the processes that used it, once its budget is full again. If they all exit or evict
//     the key first, and after Take, it stays until Prune is called.
//
// # Clocks
//
// Processes measure the time between each other's writes with their wall clocks, because no limiter can meet the lower
// bound without a shared clock. If the clocks differ by δ, an interval can receive the tokens of δ more, but at most
// one burst. The error does not accumulate.
//
// A process that sees evidence of clocks more than 50 ms (or half a token) apart, or of its own clock jumping, sets
// State.ClockSkew. For ten minutes the key then behaves as with Options.Strict, except that a process that is new to it
// estimates its age by the wall clock. A wrong clock can therefore refill a bucket once when a process first uses the
// key. On ZooKeeper, the server's timestamps guard against that, at the cost of one more commit per process.
//
// With Options.Strict, only monotonic clocks are used. They must run at the same speed, within 5%. A suspended machine
// is detected by its wall clock; if that was also set back, one extra burst may be admitted.
//
// # Burst, slack and period
//
// Leased tokens occupy the bucket until they are reported as spent. A process therefore leases for Period or for the
// time in which a third of Burst + Slack arrives, whichever is shorter. To reduce commits with a small burst, add Slack.
//
// # Errors
//
// Errors are those of package recipes. An unreachable store is not an error; see Decision.Degraded. Denied access, a
// closed limiter and a limiter without a configuration are errors. recipes.ClientOptions.Trace receives every decision.
//
// A request for more tokens than the limit holds can never succeed. Wait and Reserve return ErrTooMany. Allow and Take
// return a refusal whose RetryAfter is Never and whose Err is ErrTooMany.
//
// # Compatibility
//
// A limiter is a register in the space "rate". Its fields are only ever added to, and processes of different releases
// can share it. The upper bound holds throughout a rolling update; the lower bound holds once it is complete.
package ratelimit
