package deploy

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testserver"
)

// TestUnitsHaveWorkingDirectory has systemd load each unit with the overrides for running it as another user. The
// working directory must be one that systemd creates, or be optional.
func TestUnitsHaveWorkingDirectory(t *testing.T) {
	t.Parallel()
	program := testserver.Find(t, "systemd-analyze")
	files, err := filepath.Glob("systemd/*.service")
	require.NoError(t, err)
	require.NotEmpty(t, files)
	for _, file := range files {
		for override, want := range map[string]struct{ state, working string }{
			"":                            {"lockctl", "/var/lib/lockctl"},
			"User=other\nStateDirectory=": {"", "/var/lib/lockctl"},
			"User=other\nStateDirectory=\nStateDirectory=other\nWorkingDirectory=/var/lib/other": {"other", "/var/lib/other"},
		} {
			data, err := os.ReadFile(file)
			require.NoError(t, err)
			unit := filepath.Join(t.TempDir(), strings.Replace(filepath.Base(file), "@", "@x", 1))
			require.NoError(t, os.WriteFile(unit, []byte(strings.ReplaceAll(string(data), "/usr/bin/lockctl", "/bin/true")), 0o600))
			require.NoError(t, os.Mkdir(unit+".d", 0o700))
			require.NoError(t, os.WriteFile(unit+".d/override.conf", []byte("[Service]\n"+override+"\n"), 0o600))

			cmd := exec.Command(program, "verify", "--man=no", unit)
			cmd.Env = append(os.Environ(), "SYSTEMD_LOG_LEVEL=debug") // prints the effective settings
			output, err := cmd.CombinedOutput()
			require.NoError(t, err, "%s", output)
			require.NotRegexp(t, regexp.QuoteMeta(unit)+`\S*:\d+: `, string(output), "a warning about a line of the unit")
			setting := func(name string) string {
				_, rest, _ := strings.Cut(string(output), "\t"+name+": ")
				value, _, _ := strings.Cut(rest, "\n")
				return value
			}
			require.Equal(t, want.state, setting("StateDirectory"), file)
			require.Equal(t, want.working, setting("WorkingDirectory"), file)
			if want.working != "/var/lib/"+want.state { // the effective settings omit the "-"
				require.Contains(t, string(data), "\nWorkingDirectory=-/", file)
			}
		}
	}
}
