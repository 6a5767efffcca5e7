package runner

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	"github.com/lockctl/lockctl/cmd/internal/runner/supervise"
)

// wrappers are programs and shell words that run the command in their arguments.
var wrappers = []string{"chrt", "env", "exec", "ionice", "nice", "nohup", "setsid", "stdbuf", "taskset", "time", "timeout"}

// userChanger returns the program through which a command line switches to a user whose processes lockctl cannot kill, or "".
func userChanger(args []string) string {
	if args = unwrap(args); len(args) > 0 {
		if path, err := exec.LookPath(args[0]); err == nil && supervise.ChangesUser(path, args[1:]) {
			return args[0]
		}
	}
	return ""
}

// unwrap returns the command line that args runs first. It sees through common wrappers, and splits a shell's -c argument into words.
func unwrap(args []string) []string {
	for len(args) > 0 {
		name, rest := filepath.Base(args[0]), args[1:]
		switch {
		case slices.Contains(wrappers, name):
			args = rest
		case slices.Contains(shells, name) && len(rest) > 1 && strings.HasPrefix(rest[0], "-") && strings.HasSuffix(rest[0], "c"):
			args = strings.Fields(rest[1])
		default:
			return args
		}
		for len(args) > 0 && isWrapperArg(args[0]) {
			args = args[1:]
		}
	}
	return nil
}

// isWrapperArg reports whether a word is an option, a number, a duration or an assignment.
func isWrapperArg(word string) bool {
	return word == "" || word[0] == '-' || unicode.IsDigit(rune(word[0])) || strings.Contains(word, "=")
}
