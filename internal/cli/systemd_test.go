package cli

import (
	"net"
	"os"
	"path/filepath"
	"sync"

	"github.com/rogpeppe/go-internal/testscript"
)

// scriptSystemd is "systemd FILE": what commands tell systemd from now on is written there, a line each.
func scriptSystemd(ts *testscript.TestScript, _ bool, args []string) {
	dir, err := os.MkdirTemp("", "") // the names of sockets are short
	ts.Check(err)
	socket, err := net.ListenPacket("unixgram", filepath.Join(dir, "notify"))
	ts.Check(err)
	file, err := os.Create(ts.MkAbs(args[0]))
	ts.Check(err)
	ts.Setenv("NOTIFY_SOCKET", socket.LocalAddr().String())
	var reading sync.WaitGroup
	reading.Go(func() {
		defer file.Close()
		for message := make([]byte, 4096); ; {
			n, _, err := socket.ReadFrom(message)
			if err != nil {
				return
			}
			_, _ = file.WriteString(string(message[:n]) + "\n") // the script misses it
		}
	})
	ts.Defer(func() {
		_ = socket.Close() // which ends the reading
		reading.Wait()
		_ = os.RemoveAll(dir)
	})
}
