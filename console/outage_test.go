package console

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOutageAndRecoveryAreLoggedOnce(t *testing.T) {
	t.Parallel()
	log := make(chan string, 100)
	t.Cleanup(func() { require.Empty(t, log, "stopping the console is not an outage") })
	c, _, s := startSynced(t, &Options{Warn: func(line string) { log <- line }})
	for range 2 {
		for _, cause := range []string{"connection\nrefused", "timed out"} {
			s.emit(t, connectionLost(cause))
			eventually(t, "the error should be noticed", func() bool { return strings.Contains(c.model.Backends()[0].Error, cause[:5]) })
		}
		s.load(t)
		s.load(t)
		eventually(t, "the recovery should be logged", func() bool { return len(log) >= 2 })
		require.Regexp(t, `^backend "etcd" is unreachable, retrying: .*connection\\nrefused$`, <-log)
		require.Equal(t, `backend "etcd" is reachable again`, <-log)
	}
}
