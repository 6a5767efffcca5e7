package cmdutil

import (
	"net"
	"os"
	"strconv"
	"time"

	"github.com/lockctl/lockctl/internal/text/oneline"
)

// notifyTimeout limits how long an unresponsive systemd can delay a holder.
const notifyTimeout = 100 * time.Millisecond

// NotifyReady marks a systemd unit of Type=notify as active, and sets its status line.
func (e *Env) NotifyReady(status string) { e.sdNotify("READY=1\nSTATUS=" + oneline.Text(status)) }

// NotifyStatus sets the line that "systemctl status" shows.
func (e *Env) NotifyStatus(status string) { e.sdNotify("STATUS=" + oneline.Text(status)) }

// sdNotify implements sd_notify(3). It does nothing if lockctl was started by the unit's main process, not as that process.
func (e *Env) sdNotify(state string) {
	socket, main := e.Getenv("NOTIFY_SOCKET"), e.Getenv("SYSTEMD_EXEC_PID")
	if socket == "" || main != "" && main != strconv.Itoa(os.Getpid()) {
		return
	}
	conn, err := net.Dial("unixgram", socket)
	if err != nil {
		return // systemd reports a missing notification itself
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(notifyTimeout))
	_, _ = conn.Write([]byte(state))
}
