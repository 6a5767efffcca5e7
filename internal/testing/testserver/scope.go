package testserver

import (
	"errors"
	"os"
	"slices"
	"testing"

	"github.com/lockctl/lockctl/internal/testing/tier"
)

// A Scope owns servers and whatever else they need, and releases all of it on Close. A function that fails therefore
// leaves its cleanup to the scope. A Scope is not safe for concurrent use.
type Scope struct {
	// Dir is an existing directory for the servers' data and logs. Close does not remove it.
	Dir string

	servers  []*Server
	cleanups []func() error
}

// Defer adds a function for Close to call.
func (s *Scope) Defer(cleanup func() error) { s.cleanups = append(s.cleanups, cleanup) }

// Mkdir creates a unique subdirectory of Dir whose name starts with name.
func (s *Scope) Mkdir(name string) (string, error) { return os.MkdirTemp(s.Dir, name+"-") }

// Close stops the servers and calls the deferred functions, in reverse order of their creation, even if some fail.
func (s *Scope) Close() error {
	var err error
	for _, cleanup := range slices.Backward(s.cleanups) {
		err = errors.Join(err, cleanup())
	}
	s.cleanups = nil
	return err
}

// NewScope returns a scope that is closed when the test ends. If the test fails, it logs the end of each server's output.
func NewScope(t testing.TB) *Scope {
	t.Helper()
	s := &Scope{Dir: t.TempDir()}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			for _, server := range s.servers {
				t.Logf("last output of %s:\n%s", server.spec.Name, Tail(server.output()))
			}
		}
	})
	return s
}

// Must calls start with a new scope for the test, and passes its error to [Check]. Under "go test -short", it skips the test.
func Must[T any](t testing.TB, start func(*Scope) (T, error)) T {
	t.Helper()
	tier.Long(t)
	result, err := start(NewScope(t))
	Check(t, err)
	return result
}

// Check fails the test if err is not nil. For a [NotInstalledError], it skips the test instead, except in CI.
func Check(t testing.TB, err error) {
	t.Helper()
	if errors.As(err, new(NotInstalledError)) {
		tier.Missing(t, err)
	}
	if err != nil {
		t.Fatal(err)
	}
}
