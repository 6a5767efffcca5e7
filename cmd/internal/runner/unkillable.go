package runner

import (
	"path/filepath"
	"strings"

	"github.com/lockctl/lockctl/cmd/internal/runner/supervise"
)

// warnIfChangesUser warns about commands such as sudo before the wait starts.
func (r *Runner) warnIfChangesUser() {
	if supervise.ChangesUser(r.path) {
		r.warnUnkillable("processes started by " + r.Command[0])
	}
}

// warnUnkillable logs, once, that lockctl cannot kill processes that run as another user, and how to fix that.
func (r *Runner) warnUnkillable(what string) {
	if r.HoldsNothing {
		return // there is no hold to lose
	}
	r.warnedUnkillable.Do(func() {
		r.Env.Logf("cannot kill %s (owned by another user), so the command may keep running if the hold is lost; "+
			"run lockctl as that user instead: %s",
			what, r.rerunCommand())
	})
}

// rerunCommand returns an example command line that runs lockctl as the other user.
func (r *Runner) rerunCommand() string {
	call := "lockctl " + r.Subcommand + " … -- …"
	var keep []string // variables that sudo and similar programs would drop
	for _, name := range []string{"LOCKCTL_BACKEND", "LOCKCTL_CONTEXT", "LOCKCTL_CONFIG", "LOCKCTL_PASSWORD", "LOCKCTL_SENTINEL_PASSWORD"} {
		if r.Env.Getenv(name) != "" {
			keep = append(keep, name)
		}
	}
	changer := filepath.Base(r.Command[0])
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
