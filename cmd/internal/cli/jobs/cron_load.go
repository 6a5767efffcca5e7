package jobs

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/input/cronexpr"
	"github.com/lockctl/lockctl/internal/input/crontab"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

// A cronJob is a crontab line that is ready to run on this host.
type cronJob struct {
	crontab.Entry
	options     jobOptions
	derivedName string // the prefix and Entry.Name; options.Name differs if the line continues an earlier job
}

// schedule returns the job's cron expression, including its time zone.
func (j cronJob) schedule() string {
	if j.options.location == "" {
		return j.Schedule
	}
	return "CRON_TZ=" + j.options.location + " " + j.Schedule
}

// A loadedCrontab describes the file as of its last successful load.
type loadedCrontab struct {
	terminated bool            // it ended with a newline
	users      map[string]bool // the users that its lines name
}

// A cronLoader turns the entries of a crontab into jobs, and adds the problems that depend on the host or the flags.
type cronLoader struct {
	cronOptions
	*crontab.File
	env                    *cmdutil.Env
	offline                *recipes.Client // validates names without a backend
	notedZone, refusedZone bool
}

// loadCrontab parses the file and logs its problems. The jobs that it returns along with an error must not be run.
func loadCrontab(env *cmdutil.Env, o *cronOptions, file crontabRead) (jobs []cronJob, err error) {
	if file.err != nil {
		return nil, cmdutil.UsageErrorf("cannot read the crontab: %w", file.err)
	}
	l := &cronLoader{cronOptions: *o, File: crontab.Parse(file.text, o.userColumn), env: env}
	l.offline, err = memory.Open(memory.NewServer(), nil)
	if err != nil {
		return nil, err
	}
	defer l.offline.Close()
	l.checkFile(file.access)
	loaded := loadedCrontab{terminated: strings.HasSuffix(file.text, "\n"), users: map[string]bool{}}
	if o.loaded.terminated && !loaded.terminated { // a truncated command can do harm
		l.Errorf(0, "the file no longer ends with a newline, so it may be truncated; if it is complete, add one")
	}
	for _, e := range l.Entries {
		e.User = cmp.Or(e.User, o.spoolUser)
		loaded.users[e.User] = true
		if j, ok := l.load(e); ok {
			jobs = append(jobs, j)
		}
	}
	if err = l.report(); err == nil {
		o.loaded, o.identity = loaded, o.identity.loaded(l.Digests())
	}
	return jobs, err
}

// load returns an entry's job, unless its options are invalid or its user has been deleted.
func (l *cronLoader) load(e crontab.Entry) (j cronJob, ok bool) {
	options, err := l.jobOptions(e)
	if err != nil {
		l.Errorf(e.Line, "%v", err)
		return j, false
	}
	j = cronJob{e, options, options.Name}
	l.noteSchedule(j)
	p, err := cronProcess(l.env, e, func(warning string) { l.Warnf(e.Line, "%s", warning) })
	if err == nil {
		err = options.CheckKillable(l.env, p)
	}
	if err == nil && l.guessed {
		err = checkNoUserColumn(e.Command, searchPath(l.env, e, true))
	}
	switch unknown := errors.Is(err, errUnknownUser); {
	case unknown && l.loaded.users[e.User]:
		l.Warnf(e.Line, "skipping this line, because %v", err)
		return j, false
	case unknown:
		l.Errorf(e.Line, "%v; if the file has no user column, use --user-column=false", err)
	case err != nil:
		l.Errorf(e.Line, "%v", err)
	}
	return j, true
}

// isSpool reports whether cron keeps personal crontabs in dir, which ends with a slash. They are named after their users.
func isSpool(dir string) bool {
	return slices.ContainsFunc([]string{"/spool/cron/", "/cron/crontabs/", "/cron/tabs/", "/at/tabs/", "/etc/crontabs/"},
		func(spool string) bool { return strings.HasSuffix(dir, spool) })
}

// findCronDaemon returns the path of this host's cron daemon, or "". That of BusyBox is part of many container images, so it
// counts only while it has a PID file.
func findCronDaemon(env *cmdutil.Env) string {
	_, noPID := os.Stat("/var/run/crond.pid")
	for _, name := range []string{"cron", "crond"} {
		path := findProgram(name, env.Getenv("PATH")+":"+cronPath)
		if target, err := filepath.EvalSymlinks(path); path != "" && err == nil && (filepath.Base(target) != "busybox" || noPID == nil) {
			return path
		}
	}
	return ""
}

// checkFile checks the file as a whole.
func (l *cronLoader) checkFile(access fileAccess) {
	if err := l.checkEditors(access); err != nil {
		l.Errorf(0, "%v", err)
	}
	if !l.noDaemon && (l.spoolUser != "" || l.path == "/etc/crontab" || filepath.Dir(l.path) == "/etc/cron.d") {
		if daemon := findCronDaemon(l.env); daemon != "" {
			l.Errorf(0, "%s would also run every line; move the file, for example to /etc/lockctl/cron.d, or use --no-cron-daemon if it is disabled", daemon)
		}
	}
	if len(l.Entries) == 0 && len(l.Problems) == 0 {
		l.Warnf(0, "the file has no jobs")
	}
}

// jobOptions returns the options of the equivalent "lockctl job", whose flags parse the entry's settings.
func (l *cronLoader) jobOptions(e crontab.Entry) (o jobOptions, err error) {
	var cmd cobra.Command
	flags := cmd.Flags()
	o.addPolicyFlags(flags)
	o.addTuningFlags(flags)
	cmdline.WrapFlagValues(&cmd)
	o = l.defaults
	for _, setting := range e.Settings {
		name, value, hasValue := strings.Cut(setting, "=")
		flag := flags.Lookup(name)
		if flag == nil || !hasValue && flag.NoOptDefVal == "" {
			return o, fmt.Errorf(`invalid setting %q in the comment; write settings as in "# lockctl: name=backup at-least-once max-run=1h"`, setting)
		}
		if !hasValue {
			value = flag.NoOptDefVal
		}
		if err := flags.Set(name, value); err != nil {
			return o, err
		}
	}
	o.Name, o.job.Cron, o.location = l.prefix+e.Name, e.Schedule, cmp.Or(e.Env.Get("CRON_TZ"), o.location)
	if strings.HasPrefix(e.Schedule, "@every ") {
		o.location = ""
	}
	if err := (job.Options{Cron: e.Schedule}).Validate(); err != nil {
		return o, cmdutil.FlagError(err, map[string]string{"Options.Cron": "the schedule"})
	}
	if err := o.buildJobOptions(flags.Changed); err != nil {
		return o, err
	}
	_, err = job.New(l.offline, o.Name, &o.job)
	return o, err
}

// noteSchedule warns about a surprising schedule. Once per file, it requires a time zone if cron would not use UTC on this host.
func (l *cronLoader) noteSchedule(j cronJob) {
	fields := strings.Fields(j.Schedule)
	if fields[0] == "@every" {
		return
	}
	for _, note := range cronexpr.Notes(fields) {
		l.Warnf(j.Line, "the job %s", note)
	}
	if l.refusedZone || j.options.location != "" {
		return
	}
	fromFile := func(name string) string { return cmp.Or(j.Env.Get(name), l.env.Getenv(name)) }
	if note := zoneNote(fields, time.Local, l.env.Getenv); note != "" {
		l.refusedZone = true
		l.Errorf(j.Line, "without CRON_TZ, every job %s", note)
	} else if note := zoneNote(fields, time.Local, fromFile); note != "" && !l.notedZone { // cron does not schedule by the file's TZ either
		l.notedZone = true
		l.Warnf(j.Line, "without CRON_TZ, every job %s", note)
	}
}

// report logs the problems in the order of their lines. It returns an error unless all of them are warnings.
func (l *cronLoader) report() (err error) {
	slices.SortStableFunc(l.Problems, func(a, b crontab.Problem) int { return a.Line - b.Line })
	for _, p := range l.Problems {
		where := l.file
		if p.Line > 0 {
			where += fmt.Sprint(":", p.Line)
		}
		if p.Warning {
			where += ": warning"
		} else {
			err = cmdutil.UsageErrorf("%s has errors", l.file)
		}
		l.env.Logf("%s: %s", where, p.Text)
	}
	return err
}
