package serve

import (
	"errors"
	"fmt"
	"net"

	"golang.org/x/sys/unix"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
)

// checkAddress checks the syntax of the TCP address that flag specifies.
func checkAddress(address, flag string) error {
	_, port, err := net.SplitHostPort(address)
	if err == nil {
		_, err = net.LookupPort("tcp", port)
	}
	if err != nil {
		return cmdutil.UsageErrorf("%s %q is not a valid address: expected HOST:PORT, such as %s", flag, address, ConsoleAddress)
	}
	return nil
}

// Listen listens on the TCP address that flag specifies. Its errors name the flag.
func Listen(address, flag string) (net.Listener, error) {
	if err := checkAddress(address, flag); err != nil {
		return nil, err
	}
	listener, err := net.Listen("tcp", address)
	if errors.Is(err, unix.EADDRINUSE) {
		return nil, fmt.Errorf("address %s is already in use; choose another with %s", address, flag)
	}
	if err != nil {
		return nil, fmt.Errorf("listen on %s: %w", address, err)
	}
	return listener, nil
}

// IsLoopback reports whether a HOST:PORT address is reachable only from this machine.
func IsLoopback(address string) bool {
	host, _, err := net.SplitHostPort(address)
	ip := net.ParseIP(host)
	return err == nil && (host == "localhost" || ip != nil && ip.IsLoopback())
}

// listenLoopback listens on an address that is reachable from this machine only.
func listenLoopback(address, flag string) (net.Listener, error) {
	example := backend.DevAddress
	if flag == "--console-listen" {
		example = ConsoleAddress
	}
	if !IsLoopback(address) {
		return nil, cmdutil.UsageErrorf("%s %q is not a loopback address with a port, such as %s", flag, address, example)
	}
	return Listen(address, flag)
}

// checkLoopbackFree checks that address is a free loopback address. etcd would fail with a less readable error.
func checkLoopbackFree(address, flag string) error {
	listener, err := listenLoopback(address, flag)
	if err != nil {
		return err
	}
	return listener.Close()
}
