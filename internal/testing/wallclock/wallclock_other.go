//go:build !linux || !amd64

package wallclock

import "time"

// A Clock is this process's wall clock.
type Clock struct{}

// Patch returns ErrUnsupported on this platform.
func Patch() (*Clock, error) { return nil, ErrUnsupported }

// Shift does nothing on this platform.
func (*Clock) Shift(time.Duration) {}

// Supported reports false.
func Supported() bool { return false }
