// Package supervise runs a command for as long as a lock is held.
//
// What the command starts belongs to it: signals are forwarded to all of it, a loss of the
// lock ends it, and the command counts as ended when the last process has. A process that
// has left the command's session, as daemons do, belongs to it only if Command.AllProcesses
// says so.
//
// # Guarantees
//
//   - When renewals of the lock fail, all processes get SIGTERM a grace period before
//     the deadline of the hold, and SIGKILL in time to be gone before it.
//   - When the service itself ends the hold, they get SIGTERM at once and SIGKILL after
//     a second at most.
//   - What was stopped, or this process with it, is not continued after the lock was lost,
//     except to be ended.
//   - When this process dies, however it dies, all processes are killed.
//
// # Non-guarantees
//
//   - A process that this one may not signal, because it belongs to another user, is only
//     waited for. The processes of sudo and its like, which can hand it SIGTERM, are then not
//     killed either.
//   - Without /bin/sh nothing kills what the command has started when this process is killed.
//     On Linux the kernel then kills the command itself.
//   - Only Linux tells where a process comes from whose parent has ended. Elsewhere it is
//     known by its process group, if that was seen before.
//   - While this process is stopped by SIGSTOP, the command runs on unwatched.
//
// # How processes are found
//
// On Linux this process inherits orphans while a command runs, so that all that the command
// starts stays below it, and is found in /proc. Signals go to process groups, each once: a
// group gets them at the same time, and what a process starts to answer one is left alone.
//
// When this process is killed nothing is below it any more. A shell that sleeps beside the
// command then finds the rest: see watcher.sh.
//
// # Terminal
//
// The command starts in a background process group of the terminal, so that
// programs which share a pipeline with this process keep the foreground. When the
// command needs the terminal (it is stopped by SIGTTIN or SIGTTOU), it is made the
// foreground group and continued. When it is suspended from the keyboard, or suspends
// itself while it has the terminal, this process stops the rest of its processes and
// itself too; all go on when the shell continues it. While suspended it does not renew
// the lock.
package supervise
