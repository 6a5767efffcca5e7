package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
)

// subcommands has the modes other than the lock benchmarks, which are the default.
var subcommands = map[string]func(context.Context, *driver) error{
	recipesCommand: runScenarios,
	httpCommand:    runScenarios,
	ratesCommand:   runRates,
	growthCommand:  runGrowth,
	ttlCommand:     runTTL,
}

func main() {
	if runIfChild(os.Args[1:]) {
		return
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	exitOn(run(ctx, os.Args[1:], os.Stdout, os.Stderr))
}

// run runs the mode that the program's arguments select.
func run(ctx context.Context, args []string, out, progress io.Writer) error {
	d := newDriver(args, out, progress)
	if d.subcommand == "" {
		return runScenarios(ctx, d)
	}
	return subcommands[d.subcommand](ctx, d)
}

// runIfChild runs the internal subcommand of a child process, and reports whether args select one.
func runIfChild(args []string) bool {
	if len(args) != 2 {
		return false
	}
	switch args[0] {
	case serveEtcdCommand:
		exitOn(serveEtcd(args[1], os.Stdin, os.Stdout))
	case rateWorkerCommand:
		exitOn(rateWorker(args[1], os.Stdin, os.Stdout))
	case serveEchoCommand:
		exitOn(serveEcho(args[1], os.Stdin))
	default:
		return false
	}
	return true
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
