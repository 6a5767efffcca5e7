package checkup

import (
	"net/http"
	"time"
)

// A clockSample bounds how far a server's clock is ahead of this machine's.
type clockSample struct{ least, most time.Duration }

// ReadClock compares the server's clock with this machine's. read returns the server's time.
func (m *Member) ReadClock(read func() (time.Time, error)) {
	sent := time.Now()
	server, err := read()
	if err != nil {
		m.Unknown(ClockSkew, err, "")
		return
	}
	m.ObserveClock(sent, server, 0)
}

// ObserveClock records a time that the server has read since sent, and has rounded down by up to resolution.
func (m *Member) ObserveClock(sent, server time.Time, resolution time.Duration) {
	s := clockSample{least: -time.Since(server), most: server.Add(resolution).Sub(sent)}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.clock == nil || s.most-s.least < m.clock.most-m.clock.least {
		m.clock = &s
	}
}

// checkClock reports a skew only if the round trip cannot explain it. The limit is the margin by which a holder stops
// before its lease expires.
func (m *Member) checkClock() {
	m.mu.Lock()
	s := m.clock
	m.mu.Unlock()
	if s == nil {
		return
	}
	skew, direction := s.least, "ahead of"
	if s.most < 0 {
		skew, direction = -s.most, "behind"
	}
	if skew <= m.report.TTL/8 {
		m.OK(ClockSkew, "the server's clock is within %v of this machine's", (max(s.most, -s.least) + time.Millisecond).Truncate(time.Millisecond))
		return
	}
	effect := ""
	if m.SkewEffect != "" {
		effect = ", so " + m.SkewEffect
	}
	m.Add(ClockSkew, Warning, "synchronize the clocks of all servers and clients with NTP",
		"the server's clock is at least %v %s this machine's, which is more than an eighth of the TTL (%v)%s",
		skew.Truncate(time.Millisecond), direction, m.report.TTL, effect)
}

// WatchHTTP returns a transport that records the clock and the certificates of the servers that respond to next.
func (m *Member) WatchHTTP(next http.RoundTripper) http.RoundTripper {
	return watchedTransport{next, m}
}

type watchedTransport struct {
	next   http.RoundTripper
	member *Member
}

// RoundTrip implements http.RoundTripper.
func (t watchedTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	sent := time.Now()
	response, err := t.next.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	if date, err := http.ParseTime(response.Header.Get("Date")); err == nil {
		t.member.ObserveClock(sent, date, time.Second)
	}
	if response.TLS != nil {
		t.member.observeServer(*response.TLS)
	}
	return response, nil
}
