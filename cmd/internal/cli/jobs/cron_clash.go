package jobs

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/runner"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes"
)

// Job names omit the crontab's directory and variables, which may differ between hosts or releases, so the jobs of unrelated
// files can collide. Each process therefore publishes its file's path in its label, and a digest of the file as a presence.

const (
	cronLabelPrefix = "crontab "
	// clashSettleTime is how long a process that starts at the same time gets to join the jobs.
	clashSettleTime = 3 * time.Second
	// clashInterval is the time between later checks. It also lets a reload reach every host.
	clashInterval = 10 * time.Minute
)

// cronLabel returns the default of --label.
func cronLabel(path string) string {
	const maxPath = 120 // bytes
	return cronLabelPrefix + strings.ToValidUTF8(path[max(0, len(path)-maxPath):], "")
}

// A clashDetector warns if another file or program has one of the jobs of a crontab.
type clashDetector struct {
	*runner.Runner
	options cronOptions
	jobs    map[string]cronJob

	session string // the session that has published the digest
	leave   func() // withdraws the digest
}

// run publishes the digest until ctx is done, and warns at most once. It ignores errors from the backend, which the workers report.
func (d *clashDetector) run(ctx context.Context, reloaded bool) {
	d.leave = func() {}
	defer func() { d.leave() }()
	start, warned := time.Now(), false
	for due := start; ctx.Err() == nil; retry.Sleep(ctx, clashSettleTime) {
		d.publish(ctx)
		if warned || time.Now().Before(due) {
			continue
		}
		first := due.Equal(start)
		warned = d.check(ctx, first, !first || !reloaded)
		due = time.Now().Add(clashInterval)
		if first && !reloaded {
			due = time.Now()
		}
	}
}

func (d *clashDetector) presenceName() string { return d.options.prefix + "crontab" }

// publish publishes the digest, unless the current session has done so.
func (d *clashDetector) publish(ctx context.Context) {
	c := d.Conn.Recipes
	if d.session != "" && d.session == c.SessionID() || c.Connect(ctx) != nil {
		return
	}
	session := c.SessionID()
	switch leave, err := c.MarkPresent(ctx, d.presenceName(), session+" "+d.options.loaded.digest); {
	case err == nil:
		d.leave()
		d.session, d.leave = session, leave
	case errors.Is(err, recipes.ErrDenied), errors.Is(err, recipes.ErrInvalid):
		d.session = session
		d.Env.Logf("warning: other applications cannot detect that they share a job with this one: %v", err)
	}
}

// check compares the paths or digests of the processes that share a job, and reports whether it has warned.
func (d *clashDetector) check(ctx context.Context, paths, digests bool) bool {
	differs := map[string]bool{} // by session
	if digests {
		ids, _ := d.Conn.Recipes.Presences(ctx, d.presenceName())
		for _, id := range ids {
			if session, digest, ok := strings.Cut(id, " "); ok && digest != d.options.loaded.digest && session != d.session {
				differs[session] = true
			}
		}
	}
	if !paths && len(differs) == 0 {
		return false
	}
	objects, _ := d.Conn.Recipes.Objects(ctx, recipes.Filter{Kinds: []recipes.Kind{recipes.KindJob}, Prefix: d.options.prefix})
	for _, o := range objects {
		j, shared := d.jobs[o.Name]
		for _, e := range o.Entries {
			if other := d.describe(e, differs[e.Session]); shared && other != "" {
				d.Env.Logf("%s:%d: warning: job %q is shared with %s on %s, so only one of them runs it; if they are unrelated, use --prefix",
					d.options.file, j.Line, o.Name, other, cmp.Or(e.Owner.Host, "another host"))
				return true
			}
		}
	}
	return false
}

// describe names the file or the unlabeled program behind an entry. It returns "" for a copy of this crontab.
func (d *clashDetector) describe(e recipes.Entry, otherDigest bool) string {
	switch path, isCron := strings.CutPrefix(e.Owner.Label, cronLabelPrefix); {
	case (isCron || path == "") && e.Owner.Label != cronLabel(d.options.path):
		return cmp.Or(path, e.Owner.Program, "another program")
	case otherDigest:
		return "a crontab that has other variables or commands"
	}
	return ""
}
