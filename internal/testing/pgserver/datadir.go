package pgserver

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"

	"github.com/lockctl/lockctl/internal/testing/testserver"
)

// ProgramEnv is the environment variable for the path of a postgres binary to run instead of Debian's. If the tests run
// as root, other users must be able to read that installation.
const ProgramEnv = "TEST_POSTGRES"

// FindProgram returns the path of the postgres binary. Unless ProgramEnv is set, it prefers the newest Debian
// installation, and falls back to the one whose initdb is in PATH.
func FindProgram() (string, error) {
	debian, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb") // the pattern is valid
	newest, initdb := -1, "initdb"
	for _, path := range debian {
		if major, err := strconv.Atoi(filepath.Base(filepath.Dir(filepath.Dir(path)))); err == nil && major > newest {
			newest, initdb = major, path
		}
	}
	path, err := testserver.Locate(ProgramEnv, initdb)
	if err != nil {
		return "", err
	}
	return filepath.Join(filepath.Dir(path), "postgres"), nil
}

// A DataDir is a server's data directory. It runs PostgreSQL's programs as its owner, because they refuse to run as root.
type DataDir struct {
	program string
	home    *testserver.Home
}

// NewDataDir returns a data directory without data, which is removed when scope is closed.
func NewDataDir(scope *testserver.Scope) (*DataDir, error) {
	program, err := FindProgram()
	if err != nil {
		return nil, err
	}
	home, err := scope.NewHome("postgres")
	if err != nil {
		return nil, err
	}
	return &DataDir{program: program, home: home}, nil
}

func (d *DataDir) path() string { return d.home.Path("data") }

// Initialize creates the data, with a user and a database named "postgres". No user needs a password.
func (d *DataDir) Initialize() error {
	return d.Run("initdb", "-U", admin, "-A", "trust", "-E", "UTF8", "--locale=C", "--no-sync")
}

// CopyFrom replaces the data with a copy from the server on a loopback port, and makes it a standby of that server.
func (d *DataDir) CopyFrom(port int) error {
	if err := os.RemoveAll(d.path()); err != nil {
		return err
	}
	return d.Run("pg_basebackup", "-d", url(port, admin), "--write-recovery-conf", "--checkpoint=fast", "--no-sync")
}

// Run runs one of PostgreSQL's utilities on the directory, and waits for it to exit.
func (d *DataDir) Run(utility string, args ...string) error {
	return d.home.Run(filepath.Join(filepath.Dir(d.program), utility), append([]string{"-D", d.path()}, args...)...)
}

// Command returns a command that runs the server on a loopback port, with additional arguments.
func (d *DataDir) Command(port int, args ...string) *exec.Cmd {
	return d.home.Command(d.program, append([]string{"-D", d.path(), "-p", strconv.Itoa(port),
		"-c", "max_connections=300", // a suite keeps the pools of all its tests open, and a partition keeps abandoned connections
		"-c", "password_encryption=scram-sha-256", // the default is md5 before version 14
		"-c", "listen_addresses=127.0.0.1", "-c", "unix_socket_directories=" + d.home.Dir}, args...)...)
}

// prependRule adds an authentication rule that takes precedence over the existing ones.
func (d *DataDir) prependRule(rule string) error {
	const file = "data/pg_hba.conf"
	others, err := os.ReadFile(d.home.Path(file))
	if err != nil {
		return err
	}
	return d.home.WriteFile(file, rule+"\n"+string(others))
}
