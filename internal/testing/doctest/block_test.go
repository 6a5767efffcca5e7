package doctest_test

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// testPage runs a page's shell, crontab and systemd blocks in order.
func testPage(t *testing.T, user shell, p page) {
	for _, b := range p {
		switch b.language {
		case "sh":
			testBlock(t, user, b.text)
		case "crontab", "ini":
			testBlock(t, user, scheduledCommand(t, b))
		}
	}
}

// scheduledCommand returns the command of a crontab or systemd block, preceded by its PATH setting, if any.
func scheduledCommand(t *testing.T, b block) string {
	t.Helper()
	path := ""
	for line := range strings.Lines(b.text) {
		line = strings.TrimSpace(line)
		if _, url, ok := strings.Cut(line, "LOCKCTL_BACKEND="); ok {
			_, err := backendurl.Parse(url, strings.Split(url, ":")[0], "1")
			require.NoError(t, err)
			continue
		}
		if strings.HasPrefix(line, "PATH=") {
			path = line + "; "
		}
		if command, ok := strings.CutPrefix(line, "ExecStart="); ok {
			return command
		}
		if fields := strings.SplitN(line, " ", 6); b.language == "crontab" && len(fields) == 6 {
			return path + fields[5]
		}
	}
	t.Fatalf("no command in %s", b.text)
	return ""
}

// testBlock runs a block of shell commands.
func testBlock(t *testing.T, user shell, text string) {
	t.Helper()
	if strings.Contains(text, "jq ") {
		testserver.Find(t, "jq")
	}
	text = user.stubOut(t, text)
	for _, s := range scenarios {
		if strings.Contains(text, s.match) {
			s.test(t, user, text)
			return
		}
	}
	j := user.start(t, "set -e\n"+text)
	j.waitForSuccess(t)
	for _, script := range scripts.FindAllString(text, -1) {
		require.Contains(t, j.output.String(), script+" runs")
	}
}

func (s scenario) test(t *testing.T, user shell, text string) {
	t.Helper()
	if s.skip {
		return
	}
	for _, line := range s.before {
		user.run(t, line)
	}
	var jobs []*job
	for _, line := range s.background {
		jobs = append(jobs, user.start(t, line))
	}
	j, poller := user.start(t, text), user
	poller.quiet = true // polling would flood the log
	testwait.Eventually(t, s.want, func() bool {
		output := j.output.String()
		if s.poll != "" {
			output = poller.run(t, s.poll)
		}
		return regexp.MustCompile(s.want).MatchString(output)
	})
	for _, j := range append(jobs, j) {
		j.stop(t)
	}
}

// scripts matches the user's own programs, which the docs run under lockctl.
var scripts = regexp.MustCompile(`\./[\w-]+(\.sh)?|/usr/local/bin/[\w-]+|\bcurl\b`)

// sudoPrefix matches the part of a command that switches to another user.
var sudoPrefix = regexp.MustCompile(`\bsudo( --[\w-]+=\S+)* `)

// stubOut makes a block safe to run. It creates a stub that prints "NAME runs" for each script, replaces system
// directories with temporary ones, and removes sudo.
func (s shell) stubOut(t *testing.T, text string) string {
	t.Helper()
	text = sudoPrefix.ReplaceAllString(strings.ReplaceAll(text, "/etc/nginx", s.dir), "")
	for _, script := range scripts.FindAllString(text, -1) {
		switch file := strings.Replace(script, "/usr/local/bin", s.bin, 1); {
		case file == "curl" || strings.HasSuffix(file, "/lockctl"):
		case filepath.IsAbs(file):
			writeScript(t, file, "echo $0 runs")
		case file == "./serve":
			writeScript(t, filepath.Join(s.dir, file), "echo $0 runs; exec sleep 1000")
		default:
			writeScript(t, filepath.Join(s.dir, file), "echo $0 runs")
		}
	}
	return strings.ReplaceAll(text, "/usr/local/bin", s.bin)
}
