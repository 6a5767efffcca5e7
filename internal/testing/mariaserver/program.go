package mariaserver

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/lockctl/lockctl/internal/testing/testserver"
)

// ProgramEnv is the environment variable for the path of a mysqld or mariadbd to run instead of Debian's MariaDB.
const ProgramEnv = "TEST_MYSQLD"

// A program is an installed MariaDB or MySQL server.
type program struct {
	path    string
	mariaDB bool
}

func findProgram(t testing.TB) program {
	t.Helper()
	path := testserver.Selected(t, ProgramEnv)
	if path == "" {
		return program{path: testserver.Find(t, "mariadbd", "/usr/sbin/mariadbd"), mariaDB: true}
	}
	out, err := exec.Command(path, "--no-defaults", "--version").CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", path, err, out)
	}
	return program{path: path, mariaDB: bytes.Contains(out, []byte("MariaDB"))}
}

// IsMariaDB reports whether this package's servers are MariaDB rather than MySQL.
func IsMariaDB(t testing.TB) bool {
	t.Helper()
	return findProgram(t).mariaDB
}

func (p program) name() string {
	if p.mariaDB {
		return "MariaDB"
	}
	return "MySQL"
}

// dirArgs returns the leading arguments of every command. Concurrent servers would collide in /tmp.
func dirArgs(home *testserver.Home) []string {
	return []string{"--no-defaults", "--datadir=" + home.Path("data"), "--tmpdir=" + home.Dir}
}

// initialize returns the command that creates the data directory, with a user "root" that has no password.
func (p program) initialize(t testing.TB, home *testserver.Home) *exec.Cmd {
	t.Helper()
	if !p.mariaDB {
		return p.command(home, "--initialize-insecure", "--innodb-flush-method=nosync")
	}
	install := testserver.Find(t, filepath.Join(filepath.Dir(p.path), "mariadb-install-db"), "mariadb-install-db")
	return home.Command(install, append(dirArgs(home), "--auth-root-authentication-method=normal", "--skip-test-db")...)
}

// mysqlArgs make MySQL start as MariaDB does: with one TCP port, no TLS unless requested, and little memory.
var mysqlArgs = []string{"--loose-mysqlx=OFF", "--auto-generate-certs=OFF", "--performance-schema=OFF", "--secure-file-priv=NULL"}

// command returns a command that runs the server.
func (p program) command(home *testserver.Home, args ...string) *exec.Cmd {
	if p.mariaDB {
		return home.Command(p.path, append(dirArgs(home), args...)...)
	}
	cmd := home.Command(p.path, slices.Concat(dirArgs(home), mysqlArgs, args)...)
	if os.Getuid() == 0 { // other users cannot read an installation in root's cache directory
		cmd.SysProcAttr.Credential = nil
		cmd.Args = append(cmd.Args, "--user=root")
	}
	return cmd
}
