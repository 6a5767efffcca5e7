package jobs

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/runner"
	"github.com/lockctl/lockctl/internal/input/crontab"
	"github.com/lockctl/lockctl/internal/text/lazyregexp"
)

const (
	cronShell = "/bin/sh"
	cronPath  = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
	// shellWords can start a command, but need not be programs.
	shellWords = "case cd command declare echo eval exec exit export for hash if kill printf pushd read set shopt source " +
		"test time trap type ulimit umask unset until while"
)

// userLike matches a command that also reads as a user name followed by a command.
var userLike = lazyregexp.New(`^(\w[\w.@:-]*)[ \t]+(\S)`)

var errUnknownUser = errors.New("does not exist on this host")

// cronProcess returns the process that cron(8) would start for an entry now. Call it for each run, because users and groups change.
func cronProcess(own *cmdutil.Env, e crontab.Entry, warn func(string)) (p runner.Process, err error) {
	account, err := lookupAccount(own, e.User)
	if err != nil {
		return p, err
	}
	p.User, err = credential(account, os.Geteuid())
	if err != nil {
		return p, err
	}
	env := map[string]string{"HOME": account.HomeDir, "LOGNAME": account.Username, "USER": account.Username, "PATH": searchPath(own, e, p.User == nil)}
	for name := range env {
		if value, ok := e.Env.Lookup(name); ok {
			env[name] = value
		}
	}
	env["SHELL"] = cmp.Or(e.Env.Get("SHELL"), cronShell)
	shell := findProgram(env["SHELL"], env["PATH"])
	if shell == "" {
		return p, fmt.Errorf("SHELL is %q, which is not a program on this host", env["SHELL"])
	}
	p.Args, p.Dir = []string{shell, "-c", e.Command}, env["HOME"]
	if info, err := os.Stat(p.Dir); err != nil || !info.IsDir() {
		if e.Env.Get("HOME") != "" {
			return p, fmt.Errorf("HOME is %q, which is not a directory on this host", p.Dir)
		}
		warn(fmt.Sprintf("the command runs in /, because the home directory %q does not exist; set HOME to choose a directory", p.Dir))
		p.Dir = "/"
	}
	env["PWD"] = p.Dir
	p.Env = func() []string { return cronEnviron(e.Env, env) }
	return p, nil
}

// searchPath returns an entry's PATH. Only lockctl's own user inherits that variable.
func searchPath(own *cmdutil.Env, e crontab.Entry, ownUser bool) string {
	switch path, set := e.Env.Lookup("PATH"); {
	case set:
		return path
	case ownUser:
		return cmp.Or(own.Getenv("PATH"), cronPath)
	}
	return cronPath
}

// cronEnviron returns the variables of a crontab line and those that override them, as "name=value".
func cronEnviron(line crontab.Env, overrides map[string]string) (environ []string) {
	env := maps.Collect(line.All())
	maps.Copy(env, overrides)
	for _, name := range slices.Sorted(maps.Keys(env)) {
		environ = append(environ, name+"="+env[name])
	}
	return environ
}

// lookupAccount returns the named user, or lockctl's own for "".
func lookupAccount(env *cmdutil.Env, name string) (*user.User, error) {
	if name == "" {
		uid := strconv.Itoa(os.Geteuid())
		own := user.User{Uid: uid, Username: uid}
		if listed, err := user.LookupId(uid); err == nil { // a container's user often has no account
			own = *listed
		}
		own.HomeDir = cmp.Or(env.Getenv("HOME"), own.HomeDir)
		return &own, nil
	}
	account, err := user.Lookup(name)
	if errors.As(err, new(user.UnknownUserError)) {
		return nil, fmt.Errorf("user %q %w", name, errUnknownUser)
	}
	return account, err
}

// credential returns the IDs that a process of the user self needs in order to become account, including the
// supplementary groups. It returns nil if they are the same user.
func credential(account *user.User, self int) (*syscall.Credential, error) {
	switch {
	case account.Uid == strconv.Itoa(self):
		return nil, nil
	case self != 0:
		return nil, fmt.Errorf("cannot run a command as user %q; run lockctl as root or as that user", account.Username)
	}
	groups, err := account.GroupIds()
	if err != nil {
		return nil, fmt.Errorf("list the groups of user %q: %w", account.Username, err)
	}
	if runtime.GOOS == "darwin" {
		groups = groups[:min(len(groups), 16)] // the limit of setgroups
	}
	var ids []uint32
	for _, text := range append([]string{account.Uid, account.Gid}, groups...) {
		id, err := strconv.ParseUint(text, 10, 32)
		if err != nil {
			return nil, fmt.Errorf("user %q has an invalid user or group ID: %w", account.Username, err)
		}
		ids = append(ids, uint32(id))
	}
	return &syscall.Credential{Uid: ids[0], Gid: ids[1], Groups: ids[2:]}, nil
}

// checkNoUserColumn rejects a command whose first word may be a user name. Otherwise, "deploy cd /srv; ./run" would execute
// ./run as lockctl's own user.
func checkNoUserColumn(command, path string) error {
	m := userLike().FindStringSubmatch(command)
	if m == nil {
		return nil
	}
	const remedy = "use --user-column if the lines name a user before the command, and otherwise --user-column=false"
	if _, err := user.Lookup(m[1]); err == nil {
		return fmt.Errorf("%q is a user name; %s", m[1], remedy)
	}
	if !strings.ContainsAny(m[2], "-<>|&;") && !slices.Contains(strings.Fields(shellWords), m[1]) && findProgram(m[1], path) == "" {
		return fmt.Errorf("%q is not a program in PATH, so it may be a user name; %s", m[1], remedy)
	}
	return nil
}

// findProgram returns the absolute path of a program, given the value of PATH. It returns "" if there is none.
func findProgram(name, path string) string {
	for _, dir := range append([]string{""}, filepath.SplitList(path)...) {
		if found, err := exec.LookPath(filepath.Join(dir, name)); err == nil && filepath.IsAbs(dir) != filepath.IsAbs(name) {
			return found
		}
	}
	return ""
}
