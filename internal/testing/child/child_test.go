package child

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// startScript runs a shell script, and returns the number that it prints when it is ready.
func startScript(t *testing.T, script string, o Options) (p *Process, number int) {
	t.Helper()
	read, write, err := os.Pipe()
	require.NoError(t, err)
	t.Cleanup(func() { read.Close() })
	o.Output = write
	p, err = Start(exec.Command("sh", "-c", script), o)
	write.Close()
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, p.Stop(syscall.SIGKILL)) })
	_, err = fmt.Fscanln(read, &number)
	require.NoError(t, err)
	return p, number
}

func TestInputOutputAndExitCode(t *testing.T) {
	t.Parallel()
	var output bytes.Buffer
	p, err := Start(exec.Command("sh", "-c", "cat; echo error >&2; exit 3"), Options{Input: true, Output: &output})
	require.NoError(t, err)
	_, err = fmt.Fprintln(p, "input")
	require.NoError(t, err)
	require.True(t, p.Running())
	p.CloseInput()
	require.NoError(t, p.AwaitExit())
	require.False(t, p.Running())
	require.EqualError(t, p.Wait(), "exit status 3")
	require.Equal(t, "input\nerror\n", output.String())
}

func TestStopEndsPausedProcess(t *testing.T) {
	t.Parallel()
	p, _ := startScript(t, `trap 'exit 0' TERM; echo 0; while :; do sleep 0.05; done`, Options{})
	require.NoError(t, p.Pause())
	require.NoError(t, p.Stop(syscall.SIGTERM))
	require.NoError(t, p.Wait())
}

func TestStopRepeatsSignal(t *testing.T) {
	t.Parallel()
	p, _ := startScript(t, `trap 'trap "exit 0" TERM' TERM; echo 0; while :; do sleep 0.05; done`, Options{RepeatStop: true})
	require.NoError(t, p.Stop(syscall.SIGTERM))
	require.NoError(t, p.Wait())
}

func TestStopKillsAfterTimeout(t *testing.T) {
	t.Parallel()
	p, _ := startScript(t, `trap '' TERM; echo 0; exec sleep 600`, Options{StopTimeout: 50 * time.Millisecond})
	require.ErrorContains(t, p.Stop(syscall.SIGTERM), "did not exit within 50ms")
	require.EqualError(t, p.Wait(), "signal: killed")
}

func TestOwnGroup(t *testing.T) {
	t.Parallel()
	for _, own := range []bool{false, true} {
		p, _ := startScript(t, `echo 0; exec sleep 600`, Options{OwnGroup: own})
		group, err := syscall.Getpgid(p.PID())
		require.NoError(t, err)
		require.Equal(t, own, group == p.PID())
	}
}
