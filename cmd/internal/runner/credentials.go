package runner

import (
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	"github.com/lockctl/lockctl/cmd/internal/backend"
)

// userSwitchers run a command as another user, and pass their environment on to it. Each has the options, if any, without which it
// keeps the user. Programs such as sudo are missing, because they pass on only what their caller names.
var userSwitchers = map[string][]string{
	"su": nil, "runuser": nil, "gosu": nil, "su-exec": nil, "setuidgid": nil, "s6-setuidgid": nil, "s6-applyuidgid": nil, "setuser": nil,
	"setpriv": {"--reuid", "--ruid", "--euid"}, "chpst": {"-u"}, "chroot": {"--userspec"}, "capsh": {"--user", "--uid"},
	"start-stop-daemon": {"--chuid", "-c"},
}

// commandPrefixes are the shell's words after which a command starts.
var commandPrefixes = []string{"!", "{", "command", "do", "elif", "else", "if", "then", "until", "while"}

// passesEnvToOtherUser reports whether a command line starts a userSwitcher, directly or in a script that is one of its arguments.
// It cannot see into a script file.
func passesEnvToOtherUser(args []string) bool {
	isSeparator := func(r rune) bool { return strings.ContainsRune(";&|()`\n", r) }
	runsScript := false
	for i, arg := range args {
		runsScript = runsScript || i > 0 && slices.Contains(shells, filepath.Base(args[i-1]))
		if runsScript && slices.ContainsFunc(strings.FieldsFunc(arg, isSeparator), shellCommandSwitchesUser) {
			return true
		}
	}
	return switchesUser(args)
}

func shellCommandSwitchesUser(command string) bool {
	words := strings.FieldsFunc(command, func(r rune) bool { return unicode.IsSpace(r) || r == '"' || r == '\'' })
	for len(words) > 0 && (slices.Contains(commandPrefixes, words[0]) || strings.Contains(words[0], "=")) {
		words = words[1:]
	}
	return switchesUser(words)
}

func switchesUser(args []string) bool {
	if args = unwrap(args); len(args) == 0 {
		return false
	}
	options, switches := userSwitchers[filepath.Base(args[0])]
	return switches && (options == nil || slices.ContainsFunc(args[1:], func(arg string) bool {
		return slices.ContainsFunc(options, func(option string) bool { return strings.HasPrefix(arg, option) })
	}))
}

// withoutCredentials removes lockctl's own secrets from env, given its backend's scheme. URLs keep everything but their passwords, because a nested
// lockctl would otherwise select another backend.
func withoutCredentials(env []string, scheme string) (kept []string) {
	for _, variable := range env {
		switch name, value, _ := strings.Cut(variable, "="); name {
		case "LOCKCTL_PASSWORD", "LOCKCTL_SENTINEL_PASSWORD", "LOCKCTL_CONSOLE_TOKEN", "LOCKCTL_WEBHOOK", "LOCKCTL_WEBHOOK_SECRET":
			continue
		case "PGPASSWORD":
			if strings.HasPrefix(scheme, "postgres") { // otherwise, it is meant for the command
				continue
			}
		case backend.URLVariable, "LOCKCTL_ACT_BACKEND", "LOCKCTL_RECORD", "LOCKCTL_CONSOLE":
			variable = name + "=" + backend.WithoutPassword(value)
		}
		kept = append(kept, variable)
	}
	return kept
}
