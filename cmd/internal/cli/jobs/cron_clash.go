package jobs

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/runner"
	"github.com/lockctl/lockctl/internal/text/lazyregexp"
	"github.com/lockctl/lockctl/recipes"
)

// Job names omit the crontab's directory and variables, which may differ between hosts or releases, so the jobs of unrelated
// files can collide, and only one of them would run. Each process therefore publishes a crontabIdentity as a presence.

const (
	cronLabelPrefix = "crontab "
	// clashInterval is the time between checks, except for the second, which finds the processes that started at the same time.
	clashInterval = time.Minute
	// maxVersions limits crontabIdentity.Versions.
	maxVersions = 16
)

// cronLabel returns the default of --label.
func cronLabel(path string) string {
	const maxPath = 120 // bytes
	return cronLabelPrefix + strings.ToValidUTF8(path[max(0, len(path)-maxPath):], "")
}

// release matches what deployment tools put into a path: a hash, a timestamp, a version, or a numbered directory.
var release = lazyregexp.New(`[0-9a-z]{32,}|[0-9a-f]{7,}|\d+([._-]\d+)+|/v?\d+/`)

// withoutRelease returns the part of a path that all releases of an application share.
func withoutRelease(path string) string { return release().ReplaceAllString(path, "") }

// similarLabels reports whether two labels can belong to the same crontab. Those from --label may differ between hosts.
func similarLabels(a, b string) bool {
	custom := func(label string) bool { return label != "" && !strings.HasPrefix(label, cronLabelPrefix) }
	return withoutRelease(a) == withoutRelease(b) || custom(a) && custom(b)
}

// A crontabIdentity describes a process's crontab without revealing its contents.
type crontabIdentity struct {
	Session   string
	Started   time.Time
	Path      uint32   // see pathDigest
	Variables string   // see crontab.File.Digests
	Versions  []string // the digests of the files that the process has loaded, oldest first
}

func pathDigest(path string) uint32 { return crc32.ChecksumIEEE([]byte(withoutRelease(path))) }

// loaded returns the identity after the process has loaded a file with the given digests.
func (id crontabIdentity) loaded(variables, all string) crontabIdentity {
	versions := append(slices.DeleteFunc(slices.Clone(id.Versions), func(v string) bool { return v == all }), all)
	id.Variables, id.Versions = variables, versions[max(0, len(versions)-maxVersions):]
	return id
}

// related reports whether two processes have had the same file, which makes any difference an update.
func (id crontabIdentity) related(other crontabIdentity) bool {
	return slices.ContainsFunc(id.Versions, func(v string) bool { return slices.Contains(other.Versions, v) })
}

// yieldsTo reports whether a process must exit because of an unrelated one that has shared a job with it for the given time.
// With the same path or variables, only that time distinguishes another application from a rolling update.
func (id crontabIdentity) yieldsTo(other crontabIdentity, shared time.Duration) bool {
	return other.Started.Before(id.Started) && (id.Path != other.Path && id.Variables != other.Variables || shared >= updateTimeout)
}

// A clashDetector finds out whether another file or program has one of the jobs of a crontab. It ignores errors from the
// backend, which the workers report.
type clashDetector struct {
	*runner.Runner
	options cronOptions

	session string // the session that has published the identity
	leave   func() // withdraws the identity; may be nil

	checks  int
	checked time.Time
	since   map[string]time.Time // when each unrelated session was first found to share a job
	warned  bool
}

func (d *clashDetector) presenceName() string { return d.options.prefix + "crontab" }

// publish publishes the identity, unless the current session has done so.
func (d *clashDetector) publish(ctx context.Context) {
	c, id := d.Conn.Recipes, d.options.identity
	if d.session != "" && d.session == c.SessionID() || c.Connect(ctx) != nil {
		return
	}
	id.Session = c.SessionID()
	text, _ := json.Marshal(id) // fails only after the year 9999
	switch leave, err := c.MarkPresent(ctx, d.presenceName(), string(text)); {
	case err == nil:
		d.withdraw()
		d.session, d.leave = id.Session, leave
	case errors.Is(err, recipes.ErrDenied), errors.Is(err, recipes.ErrInvalid):
		d.session = id.Session
		d.Env.Logf("warning: other applications cannot detect that they share a job with this one: %v", err)
	}
}

func (d *clashDetector) withdraw() {
	if d.leave != nil {
		d.leave()
	}
}

// unrelated returns the identities that are not related to this process's, by session.
func (d *clashDetector) unrelated(ctx context.Context) map[string]crontabIdentity {
	found := map[string]crontabIdentity{}
	presences, _ := d.Conn.Recipes.Presences(ctx, d.presenceName())
	for _, text := range presences {
		var id crontabIdentity
		if json.Unmarshal([]byte(text), &id) == nil && !id.related(d.options.identity) {
			found[id.Session] = id
		}
	}
	return found
}

// check returns an error if this process must leave its jobs to another application. It warns once about any other doubt. It
// does nothing if no check is due.
func (d *clashDetector) check(ctx context.Context, jobs []cronJob) error {
	if d.checks >= 2 && time.Since(d.checked) < clashInterval {
		return nil
	}
	unrelated, since := d.unrelated(ctx), d.since
	d.checks, d.checked, d.since = d.checks+1, time.Now(), map[string]time.Time{}
	if d.checks > 1 && len(unrelated) == 0 {
		return nil
	}
	objects, _ := d.Conn.Recipes.Objects(ctx, recipes.Filter{Kinds: []recipes.Kind{recipes.KindJob}, Prefix: d.options.prefix})
	entries := map[string][]recipes.Entry{}
	for _, o := range objects {
		entries[o.Name] = o.Entries
	}
	var warning string
	for _, j := range jobs {
		for _, e := range entries[j.options.Name] {
			id, differs := unrelated[e.Session]
			other := d.describe(e, differs)
			if other == "" {
				continue
			}
			shared := fmt.Sprintf("job %q is shared with %s on %s, so only one of them runs it", j.options.Name, other, cmp.Or(e.Owner.Host, "another host"))
			warning = cmp.Or(warning, fmt.Sprintf("%s:%d: warning: %s; if they are unrelated, use --prefix", d.options.file, j.Line, shared))
			d.since[e.Session] = cmp.Or(since[e.Session], d.checked)
			if differs && !d.options.prefixSet && d.options.identity.yieldsTo(id, d.checked.Sub(d.since[e.Session])) {
				return cmdutil.UsageErrorf("%s:%d: %s; give this application its own --prefix, or confirm with --prefix %s",
					d.options.file, j.Line, shared, d.options.prefix)
			}
		}
	}
	if warning != "" && !d.warned {
		d.warned = true
		d.Env.Logf("%s", warning)
	}
	return nil
}

// describe names the file or the unlabeled program behind an entry. It returns "" for a copy of this crontab.
func (d *clashDetector) describe(e recipes.Entry, differs bool) string {
	switch path, isCron := strings.CutPrefix(e.Owner.Label, cronLabelPrefix); {
	case (isCron || path == "") && !similarLabels(e.Owner.Label, cronLabel(d.options.path)):
		return cmp.Or(path, e.Owner.Program, "another program")
	case differs:
		return "a crontab that has other variables or commands"
	}
	return ""
}
