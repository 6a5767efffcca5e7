package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"

	"github.com/lockctl/lockctl/bench/internal/report"
)

// A driver provides what all modes of the benchmark share: the common flags, the workspace, the facts about the machine,
// and the output. A mode defines its flags, calls parse, and measures within a call of run.
type driver struct {
	subcommand    string   // "" for the lock benchmarks
	args          []string // the arguments after the subcommand
	command       string   // a shell command that reproduces the run, for the report
	out, progress io.Writer

	// The common flags. A mode that does not define a flag has its default.
	pattern                string
	only                   *regexp.Regexp // pattern, compiled
	output                 string         // the report file; "" selects out
	dir                    string         // the servers' data directory
	cpuProfile, memProfile string         // "" disables the profile

	// Set by run.
	workspace *workspace
	facts     []report.Fact
}

// newDriver returns a driver for the program's arguments.
func newDriver(args []string, out, progress io.Writer) *driver {
	d := &driver{args: args, command: commandLine(args), out: out, progress: progress}
	if len(args) > 0 && subcommands[args[0]] != nil {
		d.subcommand, d.args = args[0], args[1:]
	}
	return d
}

func commandLine(args []string) string {
	words := []string{"go run ./bench"}
	for _, arg := range args {
		if arg == "" || strings.ContainsAny(arg, " \t\n\\\"'`$&|;<>()[]{}*?!#~") {
			arg = "'" + strings.ReplaceAll(arg, "'", `'\''`) + "'"
		}
		words = append(words, arg)
	}
	return strings.Join(words, " ")
}

// defineFlags defines -run and -o, with the given help texts, and -dir.
func (d *driver) defineFlags(flags *flag.FlagSet, runHelp, outputHelp string) {
	flags.StringVar(&d.pattern, "run", "", runHelp)
	flags.StringVar(&d.output, "o", "", outputHelp)
	flags.StringVar(&d.dir, "dir", "", "store the servers' data in `DIR` (default: the temporary directory)")
}

// parse parses the arguments, and checks the common flags.
func (d *driver) parse(flags *flag.FlagSet) (err error) {
	flags.SetOutput(d.progress)
	if err := flags.Parse(d.args); err != nil {
		return err
	}
	if flags.NArg() > 0 {
		return fmt.Errorf("unexpected argument %q", flags.Arg(0))
	}
	d.only, err = regexp.Compile(d.pattern)
	if err != nil {
		return fmt.Errorf("-run: %w", err)
	}
	return nil
}

// run calls measure in a new workspace, which it then removes. If the machine is busy, it first warns of the consequence.
func (d *driver) run(consequence string, measure func() error) (err error) {
	d.workspace, err = newWorkspace(d.dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.workspace.close()) }()
	stop, err := startProfiles(d.cpuProfile, d.memProfile)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stop()) }()
	d.facts, err = machineFacts(d.workspace.dir)
	if err != nil {
		return err
	}
	if busy := loadWarning(); busy != "" {
		d.logf("warning: %s because %s", consequence, busy)
	}
	return measure()
}

func (d *driver) logf(format string, args ...any) {
	fmt.Fprintf(d.progress, format+"\n", args...)
}

// writeReport calls write with the report file, or with d.out if there is none.
func (d *driver) writeReport(write func(io.Writer) error) error {
	if d.output == "" {
		return write(d.out)
	}
	return writeFile(d.output, write)
}

func writeFile(file string, write func(io.Writer) error) error {
	f, err := os.Create(file)
	if err != nil {
		return err
	}
	return errors.Join(write(f), f.Close())
}
