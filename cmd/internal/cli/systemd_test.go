package cli

import (
	"net"
	"os"
	"path/filepath"
	"sync"

	"github.com/rogpeppe/go-internal/testscript"
)

// scriptSystemd implements "systemd FILE", which writes each subsequent sd_notify message to FILE as a line.
func scriptSystemd(ts *testscript.TestScript, _ bool, args []string) {
	dir, err := os.MkdirTemp("", "") // socket paths have a short length limit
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
			_, _ = file.WriteString(string(message[:n]) + "\n") // the script fails if the line is missing
		}
	})
	ts.Defer(func() {
		_ = socket.Close() // unblocks ReadFrom
		reading.Wait()
		_ = os.RemoveAll(dir)
	})
}
