package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"
)

func main() {
	if len(os.Args) == 3 && os.Args[1] == serveEtcdCommand {
		exitOn(serveEtcd(os.Args[2], os.Stdin, os.Stdout))
		return
	}
	if len(os.Args) == 3 && os.Args[1] == rateWorkerCommand {
		exitOn(rateWorker(os.Args[2], os.Stdin, os.Stdout))
		return
	}
	if len(os.Args) == 3 && os.Args[1] == serveEchoCommand {
		exitOn(serveEcho(os.Args[2], os.Stdin))
		return
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if len(os.Args) > 1 && os.Args[1] == ratesCommand {
		exitOn(runRates(ctx, os.Args[2:], os.Stdout, os.Stderr))
		return
	}
	if len(os.Args) > 1 && os.Args[1] == growthCommand {
		exitOn(runGrowth(ctx, os.Args[2:], os.Stdout, os.Stderr))
		return
	}
	if len(os.Args) > 1 && os.Args[1] == ttlCommand {
		exitOn(runTTL(ctx, os.Args[2:], os.Stdout, os.Stderr))
		return
	}
	s, err := parseFlags(os.Args[1:], os.Stderr)
	exitOn(err)
	if s.http {
		exitOn(runHTTP(ctx, s, os.Stdout, os.Stderr))
		return
	}
	exitOn(run(ctx, s, os.Stdout, os.Stderr))
}

func exitOn(err error) {
	if errors.Is(err, flag.ErrHelp) {
		os.Exit(0)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

// settings holds the parsed flags.
type settings struct {
	recipes    bool // whether this is the recipes subcommand
	http       bool // whether this is the http subcommand
	quick      bool
	rounds     int
	duration   time.Duration // per contender and round
	nodes      []int         // cluster sizes
	scenarios  *regexp.Regexp
	contenders *regexp.Regexp
	output     string // report file; "" prints tables to standard output
	dir        string // the servers' data directory
	cpuProfile string // profile files; "" disables the profile
	memProfile string
	command    string // the command line, for the report
}

// commandLine returns a shell command that reproduces this run.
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

func parseFlags(args []string, usage io.Writer) (settings, error) {
	s := settings{command: commandLine(args)}
	flags := flag.NewFlagSet("bench", flag.ContinueOnError)
	flags.SetOutput(usage)
	duration, nodes := 2*time.Second, "1"
	if s.recipes = len(args) > 0 && args[0] == recipesCommand; s.recipes {
		args, duration = args[1:], 500*time.Millisecond
	} else if s.http = len(args) > 0 && args[0] == httpCommand; s.http {
		args = args[1:]
	} else {
		flags.StringVar(&nodes, "nodes", nodes, "comma-separated etcd and ZooKeeper cluster `SIZES`, such as 1,3")
	}
	flags.IntVar(&s.rounds, "rounds", 5, "number of measured rounds; each contender runs once per round")
	flags.DurationVar(&s.duration, "duration", duration, "measurement time per contender and round")
	scenarios := flags.String("run", "", "run only the scenarios that match `REGEXP`")
	contenders := flags.String("contenders", "", "run only the contenders that match `REGEXP`")
	flags.StringVar(&s.output, "o", "", "write a Markdown report to `FILE`, and charts to its directory")
	flags.StringVar(&s.dir, "dir", "", "store the servers' data in `DIR` (default: the temporary directory)")
	flags.StringVar(&s.cpuProfile, "cpuprofile", "", "write a CPU profile of the in-process clients to `FILE`")
	flags.StringVar(&s.memProfile, "memprofile", "", "write an allocation profile of the in-process clients to `FILE`")
	flags.BoolVar(&s.quick, "quick", false, "run 2 rounds of 200 ms, as a smoke test")
	if err := flags.Parse(args); err != nil {
		return s, err
	}
	if s.quick {
		s.rounds, s.duration = 2, 200*time.Millisecond
	}
	switch {
	case flags.NArg() > 0:
		return s, fmt.Errorf("unexpected argument %q", flags.Arg(0))
	case s.rounds < 1:
		return s, fmt.Errorf("-rounds must be at least 1, not %d", s.rounds)
	case s.duration < 10*time.Millisecond:
		return s, fmt.Errorf("-duration must be at least 10ms, not %v", s.duration)
	}
	return s, s.parseSelectors(nodes, *scenarios, *contenders)
}

// groups returns all scenarios of the selected subcommand.
func (s settings) groups() []group {
	if s.recipes {
		return recipeGroups(s.quick)
	}
	return groups(s.nodes)
}

func (s *settings) parseSelectors(nodes, scenarios, contenders string) error {
	for text := range strings.SplitSeq(nodes, ",") {
		n, err := strconv.Atoi(text)
		if err != nil || n < 1 || n%2 == 0 {
			return fmt.Errorf("-nodes %s: %q is not a positive odd number", nodes, text)
		}
		s.nodes = append(s.nodes, n)
	}
	var err error
	if s.scenarios, err = regexp.Compile(scenarios); err != nil {
		return fmt.Errorf("-run: %w", err)
	}
	if s.contenders, err = regexp.Compile(contenders); err != nil {
		return fmt.Errorf("-contenders: %w", err)
	}
	return nil
}
