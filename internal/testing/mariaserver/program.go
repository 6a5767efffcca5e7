package mariaserver

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/tier"
)

// ProgramEnv is the environment variable for the path of a mysqld or mariadbd to run instead of Debian's MariaDB.
const ProgramEnv = "TEST_MYSQLD"

// A Program is an installed MariaDB or MySQL server.
type Program struct {
	path    string
	mariaDB bool
}

// FindProgram returns the server that ProgramEnv selects, or else the installed MariaDB.
func FindProgram() (Program, error) {
	path, err := testserver.Locate(ProgramEnv, "mariadbd", "/usr/sbin/mariadbd")
	if err != nil || os.Getenv(ProgramEnv) == "" {
		return Program{path: path, mariaDB: true}, err
	}
	out, err := exec.Command(path, "--no-defaults", "--version").CombinedOutput()
	if err != nil {
		return Program{}, fmt.Errorf("%s: %w\n%s", path, err, out)
	}
	return Program{path: path, mariaDB: bytes.Contains(out, []byte("MariaDB"))}, nil
}

func findProgram(t testing.TB) Program {
	t.Helper()
	tier.Long(t)
	p, err := FindProgram()
	testserver.Check(t, err)
	return p
}

// IsMariaDB reports whether this package's servers are MariaDB rather than MySQL.
func IsMariaDB(t testing.TB) bool {
	t.Helper()
	return findProgram(t).mariaDB
}

func (p Program) name() string {
	if p.mariaDB {
		return "MariaDB"
	}
	return "MySQL"
}

// dirArgs returns the leading arguments of every command. Concurrent servers would collide in /tmp.
func dirArgs(home *testserver.Home) []string {
	return []string{"--no-defaults", "--datadir=" + home.Path("data"), "--tmpdir=" + home.Dir}
}

// Initialize creates a data directory in home, with a user "root" that has no password. args are additional server options.
func (p Program) Initialize(home *testserver.Home, args ...string) error {
	var cmd *exec.Cmd
	if p.mariaDB {
		install, err := testserver.LookPath(filepath.Join(filepath.Dir(p.path), "mariadb-install-db"), "mariadb-install-db")
		if err != nil {
			return err
		}
		cmd = home.Command(install, slices.Concat(dirArgs(home), []string{"--auth-root-authentication-method=normal", "--skip-test-db"}, args)...)
	} else {
		cmd = p.command(home, append([]string{"--initialize-insecure", "--innodb-flush-method=nosync"}, args...))
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("initialize %s: %w\n%s", p.name(), err, out)
	}
	return nil
}

// Command returns a command that runs the server on the data in home and on a loopback port, with additional arguments.
func (p Program) Command(home *testserver.Home, port int, args ...string) *exec.Cmd {
	return p.command(home, append([]string{
		"--bind-address=127.0.0.1", "--port=" + strconv.Itoa(port), "--pid-file=" + home.Path("pid"), "--skip-log-bin",
	}, args...))
}

// mysqlArgs make MySQL start as MariaDB does: with one TCP port, no TLS unless requested, and little memory.
var mysqlArgs = []string{"--loose-mysqlx=OFF", "--auto-generate-certs=OFF", "--performance-schema=OFF", "--secure-file-priv=NULL"}

func (p Program) command(home *testserver.Home, args []string) *exec.Cmd {
	cmd := home.Command(p.path, dirArgs(home)...)
	if !p.mariaDB {
		cmd.Args = append(cmd.Args, mysqlArgs...)
		cmd.SysProcAttr.Credential = nil // other users cannot read an installation in root's cache directory
	}
	if os.Getuid() == 0 && cmd.SysProcAttr.Credential == nil {
		cmd.Args = append(cmd.Args, "--user=root")
	}
	cmd.Args = append(cmd.Args, args...)
	return cmd
}
