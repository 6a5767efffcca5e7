package main

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/labstack/echo/v4"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/server/freeport"
	"github.com/lockctl/lockctl/internal/testing/testserver"
)

// An apiServer is an HTTP server in a child process.
type apiServer struct {
	*process
	addr   string
	secret string // the API token, if any
}

// startAPIServer runs the command for a free address, and waits until a GET request for readyPath succeeds.
func startAPIServer(ctx context.Context, readyPath, secret string, command func(addr string) *exec.Cmd) (*apiServer, error) {
	addr, err := freeport.Addr()
	if err != nil {
		return nil, err
	}
	p, err := startProcess(command(addr))
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for {
		if _, err = httpGet(ctx, "http://"+addr+readyPath); err == nil {
			return &apiServer{p, addr, secret}, nil
		}
		select {
		case _, running := <-p.lines:
			if running {
				continue
			}
		default:
			if retry.Sleep(ctx, 20*time.Millisecond) == nil {
				continue
			}
		}
		return nil, errors.Join(fmt.Errorf("%s did not become ready: %w", p.name, err), p.terminate())
	}
}

// startLockAPI starts a console with one API token. The access file has the token's hash, or its path if tokenInFile is set.
func startLockAPI(ctx context.Context, w *workspace, backendURL string, tokenInFile bool) (*apiServer, error) {
	lockctl, err := w.lockctl(ctx)
	if err != nil {
		return nil, err
	}
	dir, err := w.mkdir("access")
	if err != nil {
		return nil, err
	}
	secret, tokenFile, accessFile := rand.Text()+rand.Text(), filepath.Join(dir, "token"), filepath.Join(dir, "access.yaml")
	token := fmt.Sprintf(`sha256: "%x"`, sha256.Sum256([]byte(secret)))
	if tokenInFile {
		token = fmt.Sprintf("file: %q", tokenFile)
	}
	access := fmt.Appendf(nil, "tokens: [{name: bench, %s}]\nrules: [{users: bench, may: [lock, take]}]\n", token)
	if err := errors.Join(os.WriteFile(tokenFile, []byte(secret), 0o600), os.WriteFile(accessFile, access, 0o600)); err != nil {
		return nil, err
	}
	return startAPIServer(ctx, "/readyz", secret, func(addr string) *exec.Cmd {
		return exec.Command(lockctl, "console", "--lock-api", "--backend", backendURL, "--listen", addr, "--access", accessFile)
	})
}

// serveEchoCommand is the internal subcommand that runs an Echo server with an empty handler.
const serveEchoCommand = "serve-echo"

// serveEcho serves on addr until stdin is closed.
func serveEcho(addr string, stdin io.Reader) error {
	signal.Ignore(syscall.SIGTERM) // terminate also closes stdin, and expects a clean exit
	e := echo.New()
	e.Any(takePath, func(c echo.Context) error { return c.NoContent(http.StatusOK) })
	done := make(chan error, 2) // the process exits when either goroutine finishes
	go func() { done <- http.ListenAndServe(addr, e) }()
	go func() {
		_, err := io.Copy(io.Discard, stdin)
		done <- err
	}()
	return <-done
}

// A gatewayEtcd is the installed etcd server. Unlike the embedded server, it serves the HTTP gateway.
type gatewayEtcd struct{ etcdBackend }

func startGatewayEtcd(ctx context.Context, w *workspace, _ int) (backend, error) {
	program, err := testserver.LookPath("etcd")
	if err != nil {
		return nil, err
	}
	peer, err := freeport.Addr()
	if err != nil {
		return nil, err
	}
	server, err := startAPIServer(ctx, "/health", "", func(addr string) *exec.Cmd {
		return exec.Command(program, "--data-dir", filepath.Join(w.dir, "gateway-etcd"), "--initial-cluster", "default=http://"+peer,
			"--listen-client-urls", "http://"+addr, "--advertise-client-urls", "http://"+addr,
			"--listen-peer-urls", "http://"+peer, "--initial-advertise-peer-urls", "http://"+peer)
	})
	if err != nil {
		return nil, err
	}
	return &gatewayEtcd{etcdBackend{[]*process{server.process}, []string{server.addr}}}, nil
}

func (s *gatewayEtcd) close() error {
	_ = s.processes[0].terminate() // etcd raises SIGTERM again after a clean shutdown, so its exit status is always an error
	return nil
}
