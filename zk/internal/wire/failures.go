package wire

import (
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"syscall"
)

// ErrHungUp means that a server is running but rejects connections, so a longer handshake timeout would not help.
var ErrHungUp = errors.New("closes connections immediately (it has no quorum, or this host has reached its maxClientCnxns limit)")

// A failure is the reason why one server is unusable.
type failure struct {
	server string
	reason string // omits the address, so that servers with the same problem can be listed together
	err    error
}

// newFailure describes an error from connecting to a server, or from the handshake if connected is set.
func newFailure(server string, connected bool, err error) failure {
	f := failure{server: server, reason: err.Error(), err: err}
	var dnsErr *net.DNSError
	var opErr *net.OpError
	var errno syscall.Errno
	switch {
	case errors.As(err, new(saslError)):
	case errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE), connected && errors.Is(err, io.EOF):
		f.reason, f.err = ErrHungUp.Error(), ErrHungUp
	case errors.As(err, &dnsErr):
		f.reason = "DNS lookup failed: " + dnsErr.Err
	case isTimeout(err) && connected:
		f.reason = "accepts connections but does not respond (it is paused or overloaded, or its leader is unreachable)"
	case isTimeout(err):
		f.reason = "connection timed out"
	case errors.As(err, &errno):
		f.reason = errno.Error()
	case connected && !errors.As(err, &opErr):
		f.reason = "did not complete the ZooKeeper handshake: " + f.reason
	}
	return f
}

func isTimeout(err error) bool {
	var netErr net.Error
	return errors.As(err, &netErr) && netErr.Timeout()
}

// failures holds the latest failure of each server, sorted by server. As an error, it matches the errors of all of them.
type failures []failure

// with returns a copy of fs in which f replaces the earlier failure of its server.
func (fs failures) with(f failure) failures {
	others := slices.DeleteFunc(slices.Clone(fs), func(old failure) bool { return old.server == f.server })
	return slices.SortedFunc(slices.Values(append(others, f)), func(a, b failure) int { return strings.Compare(a.server, b.server) })
}

// Error lists each distinct reason once, after the servers to which it applies.
func (fs failures) Error() string {
	var reasons []string
	servers := map[string][]string{}
	for _, f := range fs {
		if servers[f.reason] == nil {
			reasons = append(reasons, f.reason)
		}
		servers[f.reason] = append(servers[f.reason], f.server)
	}
	for i, reason := range reasons {
		reasons[i] = fmt.Sprintf("%s: %s", strings.Join(servers[reason], ", "), reason)
	}
	return strings.Join(reasons, "; ")
}

// Servers implements reach.ServerErrors.
func (fs failures) Servers() []string {
	servers := make([]string, len(fs))
	for i, f := range fs {
		servers[i] = f.server
	}
	return servers
}

// Unwrap returns the error of each server.
func (fs failures) Unwrap() []error {
	errs := make([]error, len(fs))
	for i, f := range fs {
		errs[i] = f.err
	}
	return errs
}
