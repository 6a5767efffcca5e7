package doctest_test

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/backendurl"
	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// testPage runs what a page has for a shell, for cron and for systemd, in order.
func testPage(t *testing.T, user shell, p page) {
	for _, b := range p {
		switch b.language {
		case "sh":
			testBlock(t, user, b.text)
		case "crontab", "ini":
			testBlock(t, user, entry(t, b))
		}
	}
}

// entry is the command of a crontab or of a unit of systemd, with what it sets.
func entry(t *testing.T, b block) string {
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

// testBlock runs lines of the shell.
func testBlock(t *testing.T, user shell, text string) {
	t.Helper()
	if strings.Contains(text, "jq ") {
		testserver.Find(t, "jq")
	}
	text = user.standIns(t, text)
	for _, s := range scenarios {
		if strings.Contains(text, s.part) {
			s.test(t, user, text)
			return
		}
	}
	j := user.start(t, "set -e\n"+text)
	j.succeed(t)
	for _, script := range scripts.FindAllString(text, -1) {
		require.Contains(t, j.output.String(), script+" runs")
	}
}

func (s scenario) test(t *testing.T, user shell, text string) {
	t.Helper()
	if s.elsewhere {
		return
	}
	for _, line := range s.before {
		user.run(t, line)
	}
	var jobs []*job
	for _, line := range s.beside {
		jobs = append(jobs, user.start(t, line))
	}
	j, looking := user.start(t, text), user
	looking.quiet = true // it looks many times
	testwait.Eventually(t, s.shows, func() bool {
		output := j.output.String()
		if s.look != "" {
			output = looking.run(t, s.look)
		}
		return regexp.MustCompile(s.shows).MatchString(output)
	})
	for _, j := range append(jobs, j) {
		j.stop(t)
	}
}

// scripts are the reader's own, which lockctl is to run.
var scripts = regexp.MustCompile(`\./[\w-]+(\.sh)?|/usr/local/bin/[\w-]+|\bcurl\b`)

// otherUser has a command run as another user.
var otherUser = regexp.MustCompile(`\bsudo( --[\w-]+=\S+)* `)

// standIns makes each script that a text names one that says that it runs, and has directories of the
// system stand for those of the test, and its user for others.
func (s shell) standIns(t *testing.T, text string) string {
	t.Helper()
	text = otherUser.ReplaceAllString(strings.ReplaceAll(text, "/etc/nginx", s.dir), "")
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
