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
)

// A Home is a temporary directory for a server that refuses to run as root. If the test runs as root, the directory
// belongs to an unprivileged account, which cannot access t.TempDir.
type Home struct {
	Dir string

	account *syscall.Credential // nil for the current user
}

// NewHome creates a Home that is removed when the test ends. For root, its owner is the named account, or "nobody" if
// that account does not exist.
func NewHome(t testing.TB, account string) *Home {
	t.Helper()
	h := &Home{}
	var err error
	if h.account, err = credential(account); err != nil {
		t.Fatal(err)
	}
	if h.Dir, err = os.MkdirTemp("", account); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(h.Dir); err != nil {
			t.Error(err)
		}
	})
	h.chown(t, h.Dir)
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

func (h *Home) chown(t testing.TB, path string) {
	t.Helper()
	if h.account == nil {
		return
	}
	if err := os.Chown(path, int(h.account.Uid), int(h.account.Gid)); err != nil {
		t.Fatal(err)
	}
}

// Path returns the path of a file in the directory.
func (h *Home) Path(name string) string { return filepath.Join(h.Dir, name) }

// Write writes a file that only the directory's owner can read, and returns its path.
func (h *Home) Write(t testing.TB, name, text string) string {
	t.Helper()
	path := h.Path(name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	h.chown(t, path)
	return path
}

// Copy is like Write, but takes the text from the file at source.
func (h *Home) Copy(t testing.TB, name, source string) string {
	t.Helper()
	data, err := os.ReadFile(source)
	if err != nil {
		t.Fatal(err)
	}
	return h.Write(t, name, string(data))
}

// Command returns a command that runs in the directory, as its owner.
func (h *Home) Command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(program, args...)
	cmd.Dir = h.Dir // the owner may not have access to the current directory
	cmd.SysProcAttr = procAttr(h.account)
	return cmd
}

// TLS contains the paths of a server's PEM files.
type TLS struct {
	Cert, Key string
	// ClientCA verifies client certificates. It is optional.
	ClientCA string
}
