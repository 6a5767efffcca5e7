// Package dynaserver runs dynalite, an implementation of the DynamoDB API, for tests. Each server listens on a free
// loopback port and stores its data in a temporary directory. tools/setup.sh installs dynalite from npm.
//
// If dynalite is not installed, the test is skipped, or fails if the CI environment variable is set.
package dynaserver

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"

	"github.com/lockctl/lockctl/internal/server/freeport"
	"github.com/lockctl/lockctl/internal/testing/testserver"
)

// preloadScript keeps dynalite from crashing on a truncated request.
const preloadScript = "process.on('uncaughtException', (err) => console.error('ignored:', err))\n"

// A Server is a running dynalite process.
type Server struct {
	process *testserver.Server
	addr    string
}

// Start is like StartIn, for a server that stops when the test ends.
func Start(t testing.TB) *Server {
	t.Helper()
	s := testserver.Must(t, StartIn)
	testserver.ReportVersion(t, func() (string, error) { return "dynalite (an emulator)", nil }) // its API has no version
	return s
}

// StartIn starts a server and waits until it is ready.
func StartIn(scope *testserver.Scope) (*Server, error) {
	programs := []string{"dynalite"}
	if cache, err := os.UserCacheDir(); err == nil { // where tools/setup.sh installs it
		programs = append(programs, filepath.Join(cache, "lockctl", "npm", "node_modules", ".bin", "dynalite"))
	}
	program, err := testserver.LookPath(programs...)
	if err != nil {
		return nil, err
	}
	node, err := testserver.LookPath("node")
	if err != nil {
		return nil, err
	}
	port, err := freeport.Port()
	if err != nil {
		return nil, err
	}
	dir, err := scope.Mkdir("dynalite")
	if err != nil {
		return nil, err
	}
	data, preload := filepath.Join(dir, "data"), filepath.Join(dir, "guard.js")
	if err := os.WriteFile(preload, []byte(preloadScript), 0o600); err != nil {
		return nil, err
	}
	s := &Server{addr: fmt.Sprint("127.0.0.1:", port)}
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	s.process, err = scope.Start(testserver.Spec{
		Name: "dynalite",
		Stop: syscall.SIGTERM,
		Command: func() *exec.Cmd {
			return exec.Command(node, "--require", preload, program, "--host", "127.0.0.1", "--port", strconv.Itoa(port), "--path", data,
				"--createTableMs", "0", "--deleteTableMs", "0")
		},
		Ready: func() error {
			reply, err := client.Get("http://" + s.addr)
			if err != nil {
				return err
			}
			return reply.Body.Close()
		},
	})
	return s, err
}

// Addr returns the server's address as host:port.
func (s *Server) Addr() string { return s.addr }

// Restart stops the server and starts it again with the same data.
func (s *Server) Restart(t testing.TB) { s.process.Restart(t) }
