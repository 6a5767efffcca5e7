package checkup

import (
	"fmt"
	"time"
)

// nearlyFull reports whether at least 80% of a limit is used.
func nearlyFull(used, limit int64) bool { return used >= limit-limit/5 }

// CheckQuota checks a size in bytes against the limit at which the server refuses writes. setting names the limit.
func (s Scope) CheckQuota(setting string, used, limit int64, remedy string) {
	const mebibyte = 1 << 20
	text := fmt.Sprintf("the server uses %.1f MiB of %.1f MiB (%s)", float64(used)/mebibyte, float64(limit)/mebibyte, setting)
	switch {
	case used >= limit:
		s.Add(Quota, Critical, remedy, "%s, and refuses new locks", text)
	case nearlyFull(used, limit):
		s.Add(Quota, Warning, remedy, "%s, and will refuse new locks at that limit", text)
	default:
		s.OK(Quota, "%s", text)
	}
}

// A Limit is a limit on connections. Max is 0 or negative if there is none.
type Limit struct {
	Setting   string
	Used, Max int64
}

// Tight reports whether the limit is nearly reached, or leaves no room for a client that opens perClient connections.
func (l Limit) Tight(perClient int64) bool {
	return l.Max > 0 && (nearlyFull(l.Used, l.Max) || l.Max-l.Used < perClient)
}

// CheckConnections checks the limit that has the least room left. One client opens up to perClient connections.
func (s Scope) CheckConnections(perClient int64, limits ...Limit) {
	var tightest Limit
	tight := func(l Limit) bool { return l.Tight(perClient) }
	for _, l := range limits {
		if l.Max > 0 && !tight(tightest) && (tight(l) || tightest.Max == 0 || l.Max-l.Used < tightest.Max-tightest.Used) {
			tightest = l
		}
	}
	switch {
	case tightest.Max == 0:
		s.OK(ConnectionLimit, "connections are not limited")
	case tight(tightest):
		s.Add(ConnectionLimit, Warning, "raise "+tightest.Setting+", or close unused connections",
			"%d of %d connections are in use (%s); a holder that cannot reconnect loses its locks within the TTL (%v)",
			tightest.Used, tightest.Max, tightest.Setting, s.report.TTL)
	default:
		s.OK(ConnectionLimit, "%d of %d connections are in use (%s)", tightest.Used, tightest.Max, tightest.Setting)
	}
}

// NoFreeConnection records that the server has refused the connection because of a limit.
func (s Scope) NoFreeConnection() {
	s.Add(ConnectionLimit, Critical, "raise the limit on connections, or close unused connections",
		"the server refuses new connections; a holder that cannot reconnect loses its locks within the TTL (%v)", s.report.TTL)
}

// CheckFailover checks that ttl is at least needed, the TTL with which a holder survives a failover. cause states what
// determines needed, and setting is the server setting that shortens a failover, or "".
func (s Scope) CheckFailover(ttl, needed time.Duration, cause, setting string) {
	if ttl >= needed {
		s.OK(FailoverTime, "a TTL of %v outlasts a failover: %s", ttl, cause)
		return
	}
	remedy := fmt.Sprintf("raise the TTL to at least %.0fs", (needed + time.Second - 1).Truncate(time.Second).Seconds())
	if setting != "" {
		remedy += ", or lower " + setting
	}
	s.Add(FailoverTime, Warning, remedy, "with a TTL of %v, holders can lose their locks in a failover: %s", ttl, cause)
}

// CheckLatency checks the median and the 99th percentile of the time to acquire a free lock. That time stands for the time
// of a renewal, which is at most as much work.
func (r *Report) CheckLatency(median, tail time.Duration) {
	const remedy = "raise the TTL, or find out why the network or the server's disk is slow"
	text := fmt.Sprintf("acquiring a lock takes %v, and up to %v", median.Round(10*time.Microsecond), tail.Round(10*time.Microsecond))
	switch {
	case median > r.TTL/4:
		r.Add(Latency, Critical, remedy, "%s; the median is more than a quarter of the TTL (%v), so holders can lose their locks", text, r.TTL)
	case tail > r.TTL/12:
		r.Add(Latency, Warning, remedy, "%s, which is more than a twelfth of the TTL (%v), so renewals can fall behind", text, r.TTL)
	default:
		r.OK(Latency, "%s, with a TTL of %v", text, r.TTL)
	}
}
