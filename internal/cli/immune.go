package cli

import (
	"path/filepath"
	"strings"

	"github.com/lockctl/lockctl/internal/supervise"
)

// warnIfImmune warns of sudo and its like before anybody waits.
func (s *session) warnIfImmune() {
	if supervise.ChangesUser(s.path) {
		s.sayImmune("processes started by " + s.command[0])
	}
}

// sayImmune says once that lockctl can't kill what runs as another user, and how it could.
func (s *session) sayImmune(what string) {
	if s.holdsNothing {
		return // which can't be lost
	}
	s.immune.Do(func() {
		s.say("cannot kill %s (owned by another user), so the command may keep running if the hold is lost; "+
			"run lockctl as that user instead: %s",
			what, s.asOtherUser())
	})
}

// asOtherUser is how to call lockctl so that it may signal its command.
func (s *session) asOtherUser() string {
	call := "lockctl " + s.called + " … -- …"
	var keep []string // what most programs would not hand on
	for _, name := range []string{"LOCKCTL_BACKEND", "LOCKCTL_PASSWORD", "LOCKCTL_SENTINEL_PASSWORD"} {
		if s.env(name) != "" {
			keep = append(keep, name)
		}
	}
	changer := filepath.Base(s.command[0])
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
