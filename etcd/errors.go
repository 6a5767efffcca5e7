package etcd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A driverError pairs an etcd error with the matching sentinel error of package driver. Its message is etcd's.
type driverError struct{ kind, err error }

func (e *driverError) Error() string   { return e.err.Error() }
func (e *driverError) Unwrap() []error { return []error{e.kind, e.err} }

// A noSpaceError adds the remedy to etcd's error for an exceeded storage quota.
type noSpaceError struct{ error }

func (e noSpaceError) Unwrap() error { return e.error }
func (e noSpaceError) Error() string {
	return e.error.Error() + `: etcd refuses writes until you compact it, defragment each member while it is not the leader, and run "etcdctl alarm disarm"`
}

// mapError is like classifyError, but also reports a closed client, and adds the likely cause to a timeout. It also
// passes the error to the health checker.
func (s *store) mapError(err error) error {
	if err == nil {
		return nil
	}
	if closed := s.checkOpen(); closed != nil {
		return closed
	}
	s.health.observeError(err)
	if summary := s.conn.summary(); summary != "" && isAny(serverError(err), context.DeadlineExceeded, rpctypes.ErrNoLeader) {
		return fmt.Errorf("%w (%s)", classifyError(err), summary)
	}
	if tlsErr := s.tlsError(); tlsErr != nil && errors.Is(err, context.DeadlineExceeded) {
		if isConnectionLoss(tlsErr) {
			return fmt.Errorf("%w: the server closed the connection or did not respond", err)
		}
		return fmt.Errorf("%w: TLS connection failed: %w", err, tlsErr)
	}
	return classifyError(err)
}

// isConnectionLoss reports whether a TLS handshake failed because of the network or a stopped server, and not because
// either side rejected the other.
func isConnectionLoss(err error) bool {
	var opErr *net.OpError
	return isAny(err, io.EOF, io.ErrUnexpectedEOF, context.DeadlineExceeded) ||
		errors.As(err, &opErr) && (opErr.Op == "read" || opErr.Op == "write")
}

// checkOpen returns an error if the etcd client is closed. Callers also check before they send a request, because the
// client library would retry it 100 times.
func (s *store) checkOpen() error {
	if s.client.Ctx().Err() == nil {
		return nil
	}
	return &driverError{driver.ErrClosed, errors.New("the etcd client was closed")}
}

// classifyError wraps err with the matching sentinel error of package driver, if there is one.
func classifyError(err error) error {
	if err == nil {
		return nil
	}
	err = serverError(err)
	switch {
	case errors.Is(err, rpctypes.ErrLeaseNotFound):
		return &driverError{driver.ErrSessionOver, err}
	case isDenied(err):
		return &driverError{driver.ErrDenied, err}
	case errors.Is(err, rpctypes.ErrNoSpace) && !errors.As(err, new(noSpaceError)):
		return noSpaceError{err}
	}
	return err
}

// serverError converts err to an rpctypes error if it is a known etcd error. It also searches the message, because the
// reason for a rejected watch arrives only as text.
func serverError(err error) error {
	if _, text, found := strings.Cut(err.Error(), "desc = "); found {
		var known rpctypes.EtcdError
		if errors.As(rpctypes.Error(errors.New(text)), &known) {
			return known
		}
	}
	return rpctypes.Error(err)
}

// grpcCode returns the gRPC code of an error that serverError returned.
func grpcCode(err error) codes.Code {
	var known rpctypes.EtcdError
	if errors.As(err, &known) {
		return known.Code()
	}
	return status.Code(err)
}

// isDenied reports whether an error that serverError returned is an authentication or authorization failure.
func isDenied(err error) bool {
	if c := grpcCode(err); c == codes.PermissionDenied || c == codes.Unauthenticated {
		return true
	}
	// These errors have other codes.
	return isAny(err, rpctypes.ErrAuthFailed, rpctypes.ErrAuthNotEnabled, rpctypes.ErrAuthOldRevision,
		rpctypes.ErrUserEmpty, rpctypes.ErrUserNotFound)
}

// isStaleToken reports whether etcd rejected a stream's auth token rather than the client's credentials. A stream keeps
// the token that it was opened with.
func isStaleToken(err error) bool {
	return isAny(serverError(err), rpctypes.ErrInvalidAuthToken, rpctypes.ErrAuthOldRevision, rpctypes.ErrUserEmpty)
}

// mayBeStaleToken is isStaleToken for watches. Before 3.4.22 and 3.5.6, etcd reports a stale token as "permission
// denied", and only a retry on a new stream can distinguish the two.
func mayBeStaleToken(err error) bool {
	return isStaleToken(err) || errors.Is(serverError(err), rpctypes.ErrPermissionDenied)
}

func isAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}

// isPermanent reports whether a retry would fail in the same way until something else changes.
func isPermanent(err error) bool {
	switch grpcCode(err) {
	case codes.InvalidArgument, codes.FailedPrecondition, codes.NotFound, codes.OutOfRange, codes.Unimplemented:
		return !isLearner(err)
	}
	return isAny(err, driver.ErrSessionOver, driver.ErrDenied, driver.ErrClosed, rpctypes.ErrNoSpace)
}

// explainDenied adds the prefixes that a request needs, if err is a missing permission. etcd does not report which key it has
// objected to.
func explainDenied(err error, root string, request clientv3.Op) error {
	if !errors.Is(err, rpctypes.ErrPermissionDenied) {
		return err
	}
	var a accesses
	a.add(request)
	written := permissionPrefixes(root, a.writes)
	read := slices.DeleteFunc(permissionPrefixes(root, a.reads), func(prefix string) bool { return slices.Contains(written, prefix) })
	var needs []string
	if len(written) > 0 {
		needs = append(needs, "readwrite permission for "+strings.Join(written, ", "))
	}
	if len(read) > 0 {
		needs = append(needs, "read permission for "+strings.Join(read, ", "))
	}
	return fmt.Errorf("%w: the user needs %s", err, strings.Join(needs, " and "))
}

// permissionPrefixes returns the distinct prefixes for which a role is granted access to keys: their spaces, or else their directories.
func permissionPrefixes(root string, keys []string) (prefixes []string) {
	for _, key := range keys {
		rest, underRoot := strings.CutPrefix(key, root+"/")
		if space, _, found := strings.Cut(rest, "/"); underRoot && found {
			key = root + "/" + space + "/"
		}
		prefixes = append(prefixes, directory(key))
	}
	slices.Sort(prefixes)
	return slices.Compact(prefixes)
}
