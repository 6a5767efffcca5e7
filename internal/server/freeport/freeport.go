// Package freeport reserves ports for servers whose port must be known before they start.
package freeport

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"sync"
	"syscall"
)

// The range is below the usual ephemeral port ranges, so that an outgoing connection cannot take a port before
// its server starts or while the server is down.
const (
	minPort = 12000
	maxPort = 32000
)

const maxAttempts = 1000

// reserved tracks this process's ports. A server can take seconds to start listening and may be restarted, so a port
// stays reserved until the process exits. Other processes that use this package honor the reservation.
var reserved struct {
	sync.Mutex
	ports map[int]bool
	file  *os.File // shared by all processes; a lock on byte N reserves port N
}

// Addr reserves an unused port on 127.0.0.1 and returns the address as host:port.
func Addr() (string, error) {
	port, err := Port()
	return fmt.Sprintf("127.0.0.1:%d", port), err
}

// Port is like Addr, but returns only the port.
func Port() (int, error) { return find(0) }

// Pair is like Port, but also reserves the port that is offset higher.
func Pair(offset int) (int, error) { return find(offset) }

func find(offset int) (int, error) {
	for range maxAttempts {
		port := minPort + rand.IntN(maxPort-minPort-offset)
		ok, err := reserveUnused(port)
		if ok && offset > 0 {
			ok, err = reserveUnused(port + offset)
		}
		if ok || err != nil {
			return port, err
		}
	}
	return 0, errors.New("no free port")
}

// reserveUnused is like reserve, but also checks that no server listens on the port.
func reserveUnused(port int) (bool, error) {
	if ok, err := reserve(port); !ok || err != nil {
		return false, err
	}
	// Dial instead of listening. A child process that is forked concurrently would inherit the
	// listener, and keep the port busy until it calls exec.
	conn, err := net.Dial("tcp", fmt.Sprintf("127.0.0.1:%d", port))
	if err == nil {
		_ = conn.Close() // another server is using the port
	}
	return errors.Is(err, syscall.ECONNREFUSED), nil
}

// reserve tries to reserve a port and reports whether it succeeded.
func reserve(port int) (bool, error) {
	reserved.Lock()
	defer reserved.Unlock()
	if reserved.file == nil {
		name := filepath.Join(os.TempDir(), fmt.Sprintf("lockctl-ports-%d", os.Getuid()))
		file, err := os.OpenFile(name, os.O_CREATE|os.O_RDWR, 0o600)
		if err != nil {
			return false, err
		}
		reserved.file, reserved.ports = file, map[int]bool{}
	}
	if reserved.ports[port] { // fcntl locks don't conflict within a process
		return false, nil
	}
	lock := syscall.Flock_t{Type: syscall.F_WRLCK, Whence: io.SeekStart, Start: int64(port), Len: 1}
	switch err := syscall.FcntlFlock(reserved.file.Fd(), syscall.F_SETLK, &lock); {
	case errors.Is(err, syscall.EAGAIN), errors.Is(err, syscall.EACCES):
		return false, nil
	case err != nil:
		return false, fmt.Errorf("locking %s: %w", reserved.file.Name(), err)
	}
	reserved.ports[port] = true
	return true, nil
}
