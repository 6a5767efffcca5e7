package jobs

import (
	"cmp"
	"context"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/interrupt"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/cmd/internal/runner"
	"github.com/lockctl/lockctl/internal/text/termtext"
)

const cronHelp = `Run the jobs of a crontab until interrupted. Start "lockctl cron" with the same file on several
machines, and only one of them runs each line for each tick (scheduled time). Each line is a job
like those of "lockctl job", and all of them share one client.

Set the time zone with CRON_TZ in the file or with --location, unless the host uses UTC. Use --check
to validate the file and to list each line's name and next run.

A job's name derives from the file's name and the line's command, and stays if that is edited. A
comment directly above the line can set the name, and the policy flags of "lockctl job":
  # lockctl: name=backup at-least-once max-run=1h
  30 2 * * * /usr/local/bin/backup

The file is reloaded when it changes, and on SIGHUP or SIGUSR2, without interrupting any run. If it
has an error, the previous jobs continue. On a shutdown signal, the running commands get --finish to
complete. If the backend is unreachable at startup, lockctl keeps retrying.

lockctl exits with 0 when interrupted, or:
   64  invalid input or file at startup, or another application has a job
   77  access denied
  141  a run failed while standard output or standard error was closed`

// cronOptions are the flags and arguments of cron.
type cronOptions struct {
	defaults   jobOptions
	file       string // as typed
	path       string // absolute
	prefix     string
	prefixSet  bool // --prefix confirms that the processes with that prefix share their jobs
	noDaemon   bool
	check      bool
	userColumn bool
	guessed    bool   // neither a flag nor the path determines userColumn
	spoolUser  string // the user that the file belongs to, if it is in cron's spool directory
	loaded     loadedCrontab
	identity   crontabIdentity
}

// reloadSignals are those of cron and of supercronic.
var reloadSignals = []os.Signal{syscall.SIGHUP, syscall.SIGUSR2}

// NewCronCommand returns "lockctl cron".
func NewCronCommand(env *cmdutil.Env) *cobra.Command {
	var o cronOptions
	cmd := &cobra.Command{
		Use:   "cron FILE [flags]",
		Short: "Run a crontab, each line once across all machines",
		Long:  cronHelp,
		Example: `  lockctl cron billing.crontab --check
  lockctl cron billing.crontab --location Europe/Berlin --finish 1m
  sudo lockctl cron /etc/lockctl/system.crontab --user-column`,
		Args:              cmdline.UsageArgs("cron FILE", 1, 1),
		ValidArgsFunction: cobra.FixedCompletions(nil, cobra.ShellCompDirectiveDefault),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := o.parse(args[0], cmd.Flags().Changed); err != nil {
				return err
			}
			if o.check {
				return runCronCheck(env, o)
			}
			return runCron(cmd.Context(), env, o)
		},
	}
	flags := cmd.Flags()
	flags.BoolVar(&o.check, "check", false, "validate the file and list its jobs, without connecting to the backend")
	flags.StringVar(&o.prefix, "prefix", "", "`TEXT` that starts every job's name (default: cron/NAME/ for a file NAME or NAME.crontab)")
	flags.BoolVar(&o.userColumn, "user-column", false, "read a user name before each command (default: only in /etc/crontab and cron.d directories)")
	flags.BoolVar(&o.noDaemon, "no-cron-daemon", false, "confirm that the installed cron daemon is disabled, for a file in one of its directories")
	flags.StringVar(&o.defaults.location, "location", "", "time `ZONE` for lines without CRON_TZ, such as Europe/Berlin (required unless the host uses UTC)")
	o.defaults.addPolicyFlags(flags)
	cmdline.AddRunFlags(flags, &o.defaults.Options, ttlHelp)
	return cmd
}

// parse validates the flags, and derives their defaults from the file's path.
func (o *cronOptions) parse(file string, isSet func(flag string) bool) (err error) {
	o.path, err = filepath.Abs(file)
	if err != nil {
		return err
	}
	o.file, o.defaults.Subcommand, o.defaults.Scheduler, o.defaults.Concurrent = file, "cron", true, true
	o.defaults.Label = cmp.Or(o.defaults.Label, cronLabel(o.path))
	dir, name := filepath.Split(o.path)
	o.prefixSet, o.identity = isSet("prefix"), crontabIdentity{Started: time.Now(), Path: pathDigest(o.path)}
	if !o.prefixSet {
		o.prefix = "cron/" + cmp.Or(strings.TrimSuffix(name, ".crontab"), name) + "/"
	}
	if isSpool(dir) {
		o.spoolUser = name
	}
	if !isSet("user-column") {
		o.userColumn = o.path == "/etc/crontab" || filepath.Base(dir) == "cron.d"
		o.guessed = !o.userColumn && o.spoolUser == ""
	}
	sample := o.defaults
	sample.job.Cron = "@daily"
	return cmp.Or(cmdline.CheckRunFlags(&o.defaults.Options, isSet), sample.buildJobOptions(isSet))
}

func runCron(ctx context.Context, env *cmdutil.Env, o cronOptions) (err error) {
	if err := cmdline.ApplyDefaultFinish(env, &o.defaults.AttemptOptions); err != nil {
		return err
	}
	reloads := make(chan os.Signal, 1)
	signal.Notify(reloads, reloadSignals...) // unlike the runner's handler, this one also works under nohup
	defer signal.Stop(reloads)
	file := readCrontab(o.file)
	jobs, err := loadCrontab(env, &o, file)
	if err != nil {
		return err
	}
	env.NotifyReady("connecting to the backend") // an outage must not block the boot
	r, err := runner.Start(ctx, env, o.defaults.Options, backend.Recipes)
	if err != nil {
		return interrupt.Ignore(err)
	}
	defer r.Close(&err)
	return newCronScheduler(r, o, file).run(r.WithEnclosing(ctx), jobs, reloads)
}

// cronJobJSON is a job in the JSON output of "lockctl cron --check".
type cronJobJSON struct {
	Name     string    `json:"name"`           // the name of the job
	Line     int       `json:"line"`           // the line number in the file
	Schedule string    `json:"schedule"`       // the cron expression, with its time zone if it has one
	Next     time.Time `json:"next,omitzero"`  // the time of the next tick
	User     string    `json:"user,omitempty"` // the user that the line names
	Command  string    `json:"command"`        // the command that the shell receives
}

// runCronCheck lists the jobs whose schedules are valid, even if the file has errors.
func runCronCheck(env *cmdutil.Env, o cronOptions) error {
	jobs, invalid := loadCrontab(env, &o, readCrontab(o.file))
	table := termtext.Table{Header: []string{"LINE", "NAME", "NEXT RUN", "SCHEDULE", "USER", "COMMAND"}}
	table.AlignRight = make([]bool, len(table.Header))
	for _, j := range jobs {
		next, err := j.options.job.Next(time.Now())
		if err != nil {
			return err
		}
		out := cronJobJSON{j.options.Name, j.Line, j.schedule(), next, j.User, j.Command}
		if err := output.WriteIfJSON(env, out); err != nil {
			return err
		}
		local := next.In(cmp.Or(j.options.job.Location, time.UTC)).Format("Mon 2006-01-02 15:04:05 MST")
		table.Rows = append(table.Rows, []string{
			strconv.Itoa(j.Line), termtext.Escape(out.Name), local, j.Schedule, termtext.Escape(cmp.Or(j.User, "-")), termtext.Escape(j.Command),
		})
	}
	if env.JSON() || len(jobs) == 0 {
		return invalid
	}
	return cmp.Or(table.Write(env.Stdout), invalid)
}
