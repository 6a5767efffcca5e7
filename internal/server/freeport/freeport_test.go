package freeport_test

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/server/freeport"
)

const portsPerProcess = 2000

func TestMain(m *testing.M) {
	if os.Getenv("TAKE_PORTS") != "" {
		reservePorts()
		return
	}
	os.Exit(m.Run())
}

// reservePorts runs in a child process. It prints each port and keeps the reservations until stdin is closed.
func reservePorts() {
	for range portsPerProcess {
		port, err := freeport.Port()
		fmt.Println(port, err)
	}
	_, _ = os.Stdin.Read(make([]byte, 1))
}

func TestAddrIsFree(t *testing.T) {
	t.Parallel()
	addr, err := freeport.Addr()
	require.NoError(t, err)
	l, err := net.Listen("tcp", addr)
	require.NoError(t, err)
	require.NoError(t, l.Close())
}

func TestProcessesNeverShareAPort(t *testing.T) {
	t.Parallel()
	seen := map[string]bool{}
	for range 2 {
		child := exec.Command(os.Args[0])
		child.Env = append(os.Environ(), "TAKE_PORTS=1")
		stdin, err := child.StdinPipe()
		require.NoError(t, err)
		stdout, err := child.StdoutPipe()
		require.NoError(t, err)
		require.NoError(t, child.Start())
		t.Cleanup(func() {
			require.NoError(t, stdin.Close())
			require.NoError(t, child.Wait())
		})
		for range portsPerProcess {
			var port, errText string
			_, err := fmt.Fscanln(stdout, &port, &errText)
			require.NoError(t, err)
			require.Equal(t, "<nil>", errText)
			require.False(t, seen[port], "port %s was reserved twice", port)
			seen[port] = true
		}
	}
	require.Len(t, seen, 2*portsPerProcess)
}
