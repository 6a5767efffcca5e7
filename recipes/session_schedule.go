package recipes

import "time"

// This file decides when a session's renewals start and time out. The deadline does not depend on it.

// interval returns the time between renewals, which is proportional to the current TTL.
func (s *session) interval() time.Duration {
	return time.Duration(float64(s.renewalInterval) * (float64(s.ttl()) / float64(s.drv.TTL())))
}

// untilRenewal returns the time until the next renewal is due, assuming that the last one succeeded.
func (s *session) untilRenewal() time.Duration {
	monotonic, _ := s.remaining(time.Now())
	return monotonic - (s.ttl() - s.margin() - s.interval())
}

// untilOutageEnd returns the time until the end of the longest outage that the session must survive, if that outage began
// at the worst moment, when a renewal was due. A retry always starts at that time, whatever mix of refusals and timeouts
// preceded it. Otherwise, a request that was sent just before the store recovered could hang until it is too late.
func (s *session) untilOutageEnd() time.Duration {
	return s.untilRenewal() + s.ttl()/outageDivisor
}

// minRenewalTimeout keeps renewalTimeout from becoming so short that a driver would mistake a healthy server for a silent one.
func (s *session) minRenewalTimeout() time.Duration { return s.ttl() / retryDivisor / 2 }

// renewalTimeout returns the timeout of a renewal that starts now.
func (s *session) renewalTimeout() time.Duration {
	timeout := s.ttl() / renewDivisor
	if left := s.untilOutageEnd(); left > 0 {
		return min(timeout, max(left, s.minRenewalTimeout()))
	}
	return timeout
}

// untilRetry returns the time until a failed renewal that began at start is retried.
func (s *session) untilRetry(start time.Time) time.Duration {
	wait := max(0, time.Until(start.Add(s.ttl()/retryDivisor)))
	left := s.untilOutageEnd()
	if startedEarlier := left+time.Since(start) > 0; startedEarlier && left < wait+s.minRenewalTimeout() {
		return left
	}
	return wait
}
