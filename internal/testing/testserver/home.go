package testserver

import (
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"

	"github.com/lockctl/lockctl/internal/testing/child"
)

// A Home is a directory for a server, and the account that owns it. A Home with only Dir set belongs to the current user.
type Home struct {
	Dir string

	account *syscall.Credential // nil for the current user
}

// NewHome creates a temporary Home for a server that refuses to run as root. For root, its owner is the named account, or
// "nobody" if that account does not exist. It is outside the scope's directory, which that account cannot access.
func (s *Scope) NewHome(account string) (*Home, error) {
	owner, err := credential(account)
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", account)
	if err != nil {
		return nil, err
	}
	s.Defer(func() error { return os.RemoveAll(dir) })
	h := &Home{Dir: dir, account: owner}
	return h, h.chown(dir)
}

// NewHome is like [Scope.NewHome], for a Home that is removed when the test ends.
func NewHome(t testing.TB, account string) *Home {
	t.Helper()
	h, err := NewScope(t).NewHome(account)
	Check(t, err)
	return h
}

func credential(account string) (*syscall.Credential, error) {
	if os.Getuid() != 0 {
		return nil, nil
	}
	u, err := user.Lookup(account)
	if err != nil {
		u, err = user.Lookup("nobody")
	}
	if err != nil {
		return nil, fmt.Errorf("find an unprivileged account: %w", err)
	}
	uid, err := strconv.ParseUint(u.Uid, 10, 32)
	if err != nil {
		return nil, fmt.Errorf("ID of user %s: %w", u.Username, err)
	}
	gid, err := strconv.ParseUint(u.Gid, 10, 32)
	if err != nil {
		return nil, fmt.Errorf("group of user %s: %w", u.Username, err)
	}
	return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}, nil
}

func (h *Home) chown(path string) error {
	if h.account == nil {
		return nil
	}
	return os.Chown(path, int(h.account.Uid), int(h.account.Gid))
}

// Path returns the path of a file in the directory.
func (h *Home) Path(name string) string { return filepath.Join(h.Dir, name) }

// WriteFile writes a file that only the directory's owner can read.
func (h *Home) WriteFile(name, text string) error {
	if err := os.WriteFile(h.Path(name), []byte(text), 0o600); err != nil {
		return err
	}
	return h.chown(h.Path(name))
}

// Write is like WriteFile, but returns the file's path, and fails the test on an error.
func (h *Home) Write(t testing.TB, name, text string) string {
	t.Helper()
	Check(t, h.WriteFile(name, text))
	return h.Path(name)
}

// Copy is like Write, but takes the text from the file at source.
func (h *Home) Copy(t testing.TB, name, source string) string {
	t.Helper()
	data, err := os.ReadFile(source)
	Check(t, err)
	return h.Write(t, name, string(data))
}

// Command returns a command that runs in the directory, as its owner.
func (h *Home) Command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(program, args...)
	cmd.Dir = h.Dir // the owner may not have access to the current directory
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: h.account}
	child.DieWithParent(cmd.SysProcAttr)
	return cmd
}

// Run runs a program as Command does, and waits for it to exit. An error includes the program's output.
func (h *Home) Run(program string, args ...string) error {
	if out, err := h.Command(program, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", filepath.Base(program), err, out)
	}
	return nil
}

// TLS contains the paths of a server's PEM files.
type TLS struct {
	Cert, Key string
	// ClientCA verifies client certificates. It is optional.
	ClientCA string
}
