package serve

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/console/access"
)

const (
	accessTruncated = "rules:\n  - groups: sre\n    may: all\n" // valid, and allows more than the whole file
	accessComplete  = accessTruncated + "    names: jobs/\n"
)

// A reloadTest is an accessReloader that the test polls explicitly.
type reloadTest struct {
	accessReloader
	t       *testing.T
	applied *access.Policy
	log     []string
}

func newReloadTest(t *testing.T) *reloadTest {
	r := &reloadTest{t: t}
	r.accessConfig = &accessConfig{file: filepath.Join(t.TempDir(), "access.yml"), proxies: []string{"127.0.0.1"}}
	r.write(accessComplete)
	require.NoError(t, os.Chtimes(r.file, time.Time{}, time.Now().Add(-time.Hour))) // so that read need not wait
	require.NoError(t, r.read())
	r.last, r.applied = r.text, r.policy
	r.apply = func(p *access.Policy) error { r.applied = p; return nil }
	r.logf = func(format string, args ...any) { r.log = append(r.log, fmt.Sprintf(format, args...)) }
	return r
}

func (r *reloadTest) write(text string) {
	require.NoError(r.t, os.WriteFile(r.file, []byte(text), 0o600))
}

// allows polls once, and reports whether the group "sre" may then see name.
func (r *reloadTest) allows(name string) bool {
	r.poll()
	return r.applied.Rights(access.Person{Groups: []string{"sre"}}).May(access.See, "prod", name)
}

// The previous policy outlives an unusable file only briefly, and repairing the file restores access.
func TestAccessFailsClosed(t *testing.T) {
	t.Parallel()
	for name, damage := range map[string]func(r *reloadTest, poll int){
		"emptied":        func(r *reloadTest, _ int) { r.write("") },
		"commented out":  func(r *reloadTest, _ int) { r.write("# rules:\n") },
		"deleted":        func(r *reloadTest, _ int) { require.NoError(r.t, os.RemoveAll(r.file)) },
		"typo":           func(r *reloadTest, _ int) { r.write("rules: [{groups: dev, may: look}]") },
		"last name":      func(r *reloadTest, _ int) { r.write(accessTruncated + "    names:\n") },
		"token's file":   func(r *reloadTest, _ int) { r.write(accessComplete + "tokens: [{name: ci, file: gone}]") },
		"keeps changing": func(r *reloadTest, poll int) { r.write(fmt.Sprint(accessTruncated, "# ", poll)) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newReloadTest(t)
			for poll := 1; poll < 3*accessGracePolls; poll++ {
				damage(r, poll)
				require.Equal(t, poll < accessGracePolls, r.allows("jobs/a"), "poll %d", poll)
			}
			require.LessOrEqual(t, len(r.log), 2, "each state is logged once")
			require.Contains(t, r.log[len(r.log)-1], "is denying all requests until the --access file is fixed")
			r.write(accessComplete)
			r.poll()
			require.True(t, r.allows("jobs/a"))
		})
	}
}

// Polls catch the file while it is being rewritten.
func TestAccessIgnoresPartialWrites(t *testing.T) {
	t.Parallel()
	r := newReloadTest(t)
	for n := range len(accessComplete) {
		r.write(accessComplete[:n])
		require.False(t, r.allows("payments"), "%q was applied", accessComplete[:n])
		r.write(accessComplete)
		require.True(t, r.allows("jobs/a"))
	}
	require.Empty(t, r.log)
	r.write(accessTruncated)
	r.poll()
	require.True(t, r.allows("payments"), "a stable change must be applied")
}

// The console starts while the file is being written.
func TestAccessIgnoresAPartialFileAtStartup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start, r := time.Now(), newReloadTest(t)
		require.Zero(t, time.Since(start), "an old file is applied at once")
		r.write(accessTruncated)
		time.AfterFunc(accessPollInterval/2, func() { r.write(accessComplete) })
		defer time.Sleep(accessPollInterval) // for the timer
		require.NoError(t, r.read())
		require.Equal(t, accessComplete, string(r.text))
	})
}
