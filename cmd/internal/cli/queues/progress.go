package queues

import (
	"fmt"
	"os"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
)

const progressInterval = 200 * time.Millisecond

// A progress is a status line that is redrawn in place. It shows nothing unless standard error is a terminal.
type progress struct {
	terminal *os.File // nil if there is none
	drawn    time.Time
	width    int // of the text on the screen
}

func newProgress(env *cmdutil.Env) progress {
	if !cmdutil.IsTerminal(env.Stderr) || env.JSON() && cmdutil.IsTerminal(env.Stdout) {
		return progress{}
	}
	return progress{terminal: env.Stderr, drawn: time.Now()}
}

func (p *progress) show(format string, args ...any) {
	if p.terminal == nil || time.Since(p.drawn) < progressInterval {
		return
	}
	text := "lockctl: " + fmt.Sprintf(format, args...)
	fmt.Fprintf(p.terminal, "\r%-*s", p.width, text)
	p.drawn, p.width = time.Now(), len(text)
}

func (p *progress) clear() {
	if p.width > 0 {
		fmt.Fprintf(p.terminal, "\r%*s\r", p.width, "")
		p.width = 0
	}
}
