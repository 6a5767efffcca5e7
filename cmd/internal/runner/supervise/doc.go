// Package supervise runs a command for as long as a lock is held.
//
// The command's descendants count as part of it: they receive forwarded signals, they are terminated if the lock is
// lost, and the command is finished only when the last of them has exited. A process that leaves the command's session,
// as a daemon does, is included only if Command.AllProcesses is set, or once the command has to be terminated.
// Command.SignalCommandOnly spares the descendants forwarded signals and SIGTERM, but never SIGKILL.
//
// # Guarantees
//
//   - If the lock cannot be renewed, all processes receive SIGTERM one grace period before the hold's deadline, and
//     SIGKILL early enough to be gone by the deadline.
//   - If the backend ends the hold, they receive SIGTERM immediately and SIGKILL within a second. If the lock is
//     kept for a grace period, as after a break, SIGKILL comes early enough for them to be gone by its end.
//   - Once the lock is lost, a stopped process is resumed only to be terminated, even if this process was stopped too.
//   - If this process dies for any reason, all processes are killed. If it is stopped, they are killed just after the deadline.
//
// # Limitations
//
//   - A process that belongs to another user cannot be signaled, so it is only waited for (but see Command.Exit). Programs such as sudo, which
//     can relay SIGTERM to it, are then not killed either.
//   - As PID 1, this process also inherits unrelated orphans. It recognizes a daemon of the command only if a scan found
//     the daemon's session in time, or if it can read the daemon's environment.
//   - Only Linux can attribute an orphan to the command. Other systems recognize an orphan by its process group, if an
//     earlier scan found that group.
//
// # How processes are found
//
// On Linux, this process is a subreaper while a command runs, so orphans remain its descendants and can be found in
// /proc. A signal is sent once to each process group. All members of a group therefore receive it simultaneously, and a
// process that a signal handler starts does not receive it.
//
// If this process is killed or stopped, a copy of it that runs alongside the command finds and kills what remains. See watcherMain.
//
// A process cannot attribute an orphan to one of several commands. Concurrent commands therefore each get a supervisor
// process, to which this process relays the lease through a pipe. See Command.Isolated.
//
// # Terminal
//
// The command starts in a background process group, so that other programs in the same pipeline keep the foreground.
// When the command needs the terminal (it is stopped by SIGTTIN or SIGTTOU), it is moved to the foreground and resumed.
// When it is suspended from the keyboard, or suspends itself while in the foreground, this process stops the command's
// descendants and then itself. They all resume when the shell continues the job. The lock is not renewed in between.
package supervise
