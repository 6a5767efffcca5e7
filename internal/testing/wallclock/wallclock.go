// Package wallclock shifts the wall clock of the current process, for tests. Other processes are unaffected.
//
// Go programs read the time from the kernel's vDSO rather than through libc, so libfaketime has no effect, and time
// namespaces do not cover the wall clock. The process therefore patches its own copy of the vDSO. clock_gettime jumps
// to a stub in the unused space at the end, which makes the system call and adds an offset to the wall clock only.
package wallclock

import "errors"

// ErrUnsupported indicates that this machine has no vDSO that Patch can patch.
var ErrUnsupported = errors.New("the wall clock of a process can't be set here")
