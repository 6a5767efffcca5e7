package main

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"
)

// A testHost implements enough of testing.TB to use the test server packages outside a test. Fatal and Skip panic, and
// try converts those panics to errors.
type testHost struct {
	testing.TB // nil; the server packages call only the methods below
	workspace  *workspace
	name       string // prefix for temporary directories
	cleanups   []func()
}

type hostFailure struct{ err error }

func (h *testHost) Helper()          {}
func (h *testHost) Cleanup(f func()) { h.cleanups = append(h.cleanups, f) }
func (h *testHost) Skipf(format string, args ...any) {
	panic(hostFailure{notInstalledError(fmt.Sprintf(format, args...))})
}
func (h *testHost) Skip(args ...any)  { panic(hostFailure{notInstalledError(fmt.Sprint(args...))}) }
func (h *testHost) Fatal(args ...any) { panic(hostFailure{errors.New(fmt.Sprint(args...))}) }
func (h *testHost) Fatalf(format string, args ...any) {
	panic(hostFailure{fmt.Errorf(format, args...)})
}
func (h *testHost) Failed() bool                      { return false }
func (h *testHost) Logf(format string, args ...any)   { h.Errorf(format, args...) }
func (h *testHost) Error(args ...any)                 { fmt.Fprintln(os.Stderr, args...) }
func (h *testHost) Errorf(format string, args ...any) { fmt.Fprintf(os.Stderr, format+"\n", args...) }

func (h *testHost) TempDir() string {
	dir, err := h.workspace.mkdir(h.name)
	if err != nil {
		h.Fatal(err)
	}
	return dir
}

func (h *testHost) try(f func()) (err error) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case hostFailure:
			err = r.err
		default:
			panic(r)
		}
	}()
	f()
	return nil
}

func (h *testHost) close() error {
	return h.try(func() {
		for _, f := range slices.Backward(h.cleanups) {
			f()
		}
	})
}
