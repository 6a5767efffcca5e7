package runner

import (
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/runner/supervise"
)

// acceptsUnkillable reports whether lockctl may run a command that it cannot kill. As PID 1, it stops any command by exiting.
func (o Options) acceptsUnkillable() bool {
	return o.AllowUnkillable || o.HoldsNothing || os.Getpid() == 1
}

// CheckKillable returns a usage error if lockctl is known to be unable to kill p after a loss.
func (o Options) CheckKillable(env *cmdutil.Env, p Process) error {
	if !o.HoldsNothing && !o.AllProcesses && forksAway(p.Args) {
		return cmdutil.UsageErrorf("setsid would leave its command running without the lock: add -w, so that it waits for the command")
	}
	if o.acceptsUnkillable() {
		return nil
	}
	what, changer := "the command", userChanger(p.Args)
	if changer != "" {
		what = "processes started by " + changer
	} else if p.User == nil || int(p.User.Uid) == os.Geteuid() || supervise.MayKillOthers() {
		return nil
	}
	return cmdutil.UsageErrorf("%s; or accept that risk with --allow-unkillable", o.unkillableProblem(env, what, changer))
}

// forksAway reports whether a command line starts with a setsid that can exit before its command.
func forksAway(args []string) bool {
	if len(args) < 2 || filepath.Base(args[0]) != "setsid" {
		return false
	}
	for _, arg := range args[1:] {
		if !strings.HasPrefix(arg, "-") {
			break
		}
		if arg == "--wait" || !strings.HasPrefix(arg, "--") && strings.Contains(arg, "w") {
			return false
		}
	}
	return true
}

// warnUnkillable logs, once, that a running command has switched to another user. Terminating it for that would do more harm.
func (r *Runner) warnUnkillable(what string) {
	if !r.acceptsUnkillable() {
		r.warnedUnkillable.Do(func() { r.Env.Logf("%s", r.unkillableProblem(r.Env, what, r.Command[0])) })
	}
}

// exitAsInit makes the kernel kill every process in the PID namespace. It releases nothing, because those processes run until then.
func (r *Runner) exitAsInit(reason string) {
	exit := func() { os.Exit(cmdutil.ExitLost) }
	time.AfterFunc(20*time.Millisecond, exit) // the log may be blocked
	r.Env.Logf("%s; exiting as PID 1, which kills every process in the container", reason)
	exit()
}

// unkillableProblem describes the risk and its remedy. changer is the program that probably switches the user.
func (o Options) unkillableProblem(env *cmdutil.Env, what, changer string) string {
	remedy := "run lockctl as that user instead: " + o.rerunCommand(env, filepath.Base(changer))
	if os.Geteuid() == 0 && !supervise.MayKillOthers() {
		remedy = "give lockctl CAP_KILL, or run it as that user"
	}
	return "cannot kill " + what + " (owned by another user), so the command may keep running if the hold is lost; " + remedy
}

// rerunCommand returns an example command line that runs lockctl as the other user.
func (o Options) rerunCommand(env *cmdutil.Env, changer string) string {
	call := "lockctl " + o.Subcommand + " … -- …"
	var keep []string // variables that sudo and similar programs would drop
	for _, name := range []string{"LOCKCTL_BACKEND", "LOCKCTL_CONTEXT", "LOCKCTL_CONFIG", "LOCKCTL_PASSWORD", "LOCKCTL_SENTINEL_PASSWORD"} {
		if env.Getenv(name) != "" {
			keep = append(keep, name)
		}
	}
	switch {
	case changer == "su":
		return "su -c '" + call + "'"
	case changer != "doas" && changer != "pkexec":
		changer = "sudo"
		if keep != nil {
			changer += " --preserve-env=" + strings.Join(keep, ",")
		}
	case keep != nil:
		changer += " env " + strings.Join(keep, "=… ") + "=…"
	}
	return changer + " " + call
}
