package cli

import (
	"net"
	"os"
	"strconv"
	"time"

	"github.com/lockctl/lockctl/internal/oneline"
)

// notifyTimeout bounds what a systemd that doesn't read can cost a holder.
const notifyTimeout = 100 * time.Millisecond

// notifyReady makes a unit of Type=notify active, and says what it does.
func (a *app) notifyReady(status string) { a.sdNotify("READY=1\nSTATUS=" + oneline.Text(status)) }

// notifyStatus sets the line that "systemctl status" shows.
func (a *app) notifyStatus(status string) { a.sdNotify("STATUS=" + oneline.Text(status)) }

// sdNotify speaks sd_notify(3), unless lockctl is only something that a unit's own program has started.
func (a *app) sdNotify(state string) {
	socket, main := a.env("NOTIFY_SOCKET"), a.env("SYSTEMD_EXEC_PID")
	if socket == "" || main != "" && main != strconv.Itoa(os.Getpid()) {
		return
	}
	conn, err := net.Dial("unixgram", socket)
	if err != nil {
		return // systemd tells if it has waited in vain
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(notifyTimeout)) // the same
	_, _ = conn.Write([]byte(state))
}
