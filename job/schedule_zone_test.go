package job

import (
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

// TestScheduleMayNameTheMachinesZone uses child processes, because a process reads TZ only once.
func TestScheduleMayNameTheMachinesZone(t *testing.T) {
	const childEnv = "JOB_TEST_ZONE"
	if zone := os.Getenv(childEnv); zone != "" {
		_, err := parseSchedule(mustCron(t, "CRON_TZ="+zone+" @daily").text)
		require.NoError(t, err)
		_, err = parseSchedule("CRON_TZ=Local @daily")
		require.ErrorIs(t, err, recipes.ErrInvalid)
		return
	}
	for _, zone := range []string{"UTC", "Europe/Berlin"} {
		cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), "TZ="+zone, childEnv+"="+zone)
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "TZ=%s: %s", zone, out)
	}
}
