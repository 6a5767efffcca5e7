package serve

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/console/access"
)

const (
	accessHalf  = "rules:\n  - groups: sre\n    may: all\n" // valid, and allows more than the whole file
	accessWhole = accessHalf + "    names: jobs/\n"
)

// A reloadTest polls an access file when the test says so.
type reloadTest struct {
	accessReloader
	t       *testing.T
	applied *access.Policy
	log     []string
}

func newReloadTest(t *testing.T) *reloadTest {
	r := &reloadTest{t: t}
	r.accessConfig = &accessConfig{file: filepath.Join(t.TempDir(), "access.yml"), proxies: []string{"127.0.0.1"}}
	r.write(accessWhole)
	require.NoError(t, r.read())
	r.last, r.applied = r.text, r.policy
	r.apply = func(p *access.Policy) error { r.applied = p; return nil }
	r.logf = func(format string, args ...any) { r.log = append(r.log, fmt.Sprintf(format, args...)) }
	return r
}

func (r *reloadTest) write(text string) {
	require.NoError(r.t, os.WriteFile(r.file, []byte(text), 0o600))
}

// allows polls once, and reports whether the group may see the name then.
func (r *reloadTest) allows(name string) bool {
	r.poll()
	return r.applied.Rights(access.Person{Groups: []string{"sre"}}).May(access.See, "prod", name)
}

// TestAccessFailsClosed checks that the earlier rules outlive an unusable file only briefly, and that repairing the file
// restores access.
func TestAccessFailsClosed(t *testing.T) {
	t.Parallel()
	for name, damage := range map[string]func(r *reloadTest, poll int){
		"emptied":        func(r *reloadTest, _ int) { r.write("") },
		"commented out":  func(r *reloadTest, _ int) { r.write("# rules:\n") },
		"deleted":        func(r *reloadTest, _ int) { require.NoError(r.t, os.RemoveAll(r.file)) },
		"typo":           func(r *reloadTest, _ int) { r.write("rules: [{groups: dev, may: look}]") },
		"last name":      func(r *reloadTest, _ int) { r.write(accessHalf + "    names:\n") },
		"token's file":   func(r *reloadTest, _ int) { r.write(accessWhole + "tokens: [{name: ci, file: gone}]") },
		"keeps changing": func(r *reloadTest, poll int) { r.write(fmt.Sprint(accessHalf, "# ", poll)) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newReloadTest(t)
			for poll := 1; poll < 3*accessGrace; poll++ {
				damage(r, poll)
				require.Equal(t, poll < accessGrace, r.allows("jobs/a"), "poll %d", poll)
			}
			require.LessOrEqual(t, len(r.log), 2, "each state is logged once")
			require.Contains(t, r.log[len(r.log)-1], "is denying all requests until the --access file is fixed")
			r.write(accessWhole)
			r.poll()
			require.True(t, r.allows("jobs/a"))
		})
	}
}

// TestAccessIgnoresPartialWrites has polls catch the file while it is being rewritten.
func TestAccessIgnoresPartialWrites(t *testing.T) {
	t.Parallel()
	r := newReloadTest(t)
	for n := range len(accessWhole) {
		r.write(accessWhole[:n])
		require.False(t, r.allows("payments"), "%q was applied", accessWhole[:n])
		r.write(accessWhole)
		require.True(t, r.allows("jobs/a"))
	}
	require.Empty(t, r.log)
	r.write(accessHalf)
	r.poll()
	require.True(t, r.allows("payments"), "a change that lasts applies")
}
