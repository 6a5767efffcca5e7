package zk

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/recipes/driver"
)

// checkClock compares the server's clock with this machine's. The session z must have been opened since start.
func (a admin) checkClock(ctx context.Context, z *zkSession, start time.Time) {
	a.SkewEffect = "detached holds can expire late, and a second wrong clock can end one early"
	if connected, ok := a.connectionTime(ctx, z); ok {
		a.ObserveClock(start, connected, time.Millisecond)
		return
	}
	const remedy = "check on the server that NTP synchronizes its clock"
	reply, _ := a.run(ctx, "srvr") // checkVersion reports a failure
	if mode := field(reply, "Mode:"); mode != "leader" && mode != "standalone" {
		a.Unverified(checkup.ClockSkew, remedy, "only the leader reveals its clock, and this server is not known to be the leader")
		return
	}
	sent := time.Now()
	switch now, err := z.leaderTime(ctx); {
	case err == nil:
		a.ObserveClock(sent, now, time.Millisecond)
	case errors.Is(err, driver.ErrDenied), isRefused(err):
		a.Unverified(checkup.ClockSkew, remedy, "the server reveals its clock only to a client that can write: %v", err)
	default:
		a.Unknown(checkup.ClockSkew, err, "")
	}
}

// connectionTime returns when the session connected, by the server's clock. It needs the command cons, which few servers allow.
func (a admin) connectionTime(ctx context.Context, z *zkSession) (_ time.Time, ok bool) {
	reply, _ := a.run(ctx, "cons") // as in "…,sid=0x1000a,lop=PING,est=1700000000000,to=40000,…"
	_, reply, _ = strings.Cut(reply, ",sid="+formatSessionID(z.id)+",")
	_, reply, _ = strings.Cut(reply, "est=")
	reply, _, _ = strings.Cut(reply, ",")
	ms, err := strconv.ParseInt(reply, 10, 64)
	return time.UnixMilli(ms), err == nil
}
