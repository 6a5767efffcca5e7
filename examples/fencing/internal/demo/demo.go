// Package demo contains the code that the fencing examples share: common flags, and an optional
// pause between acquiring the lock and writing.
package demo

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	_ "github.com/lockctl/lockctl/etcd" // lets -backend accept etcd:// URLs
	"github.com/lockctl/lockctl/recipes"
	_ "github.com/lockctl/lockctl/zk" // lets -backend accept zk:// URLs
)

// Exit codes of the programs.
const (
	exitFailed = 1
	exitUsage  = 2
)

// A Program is one run of an example. Add the example's own flags before calling Parse.
type Program struct {
	*flag.FlagSet
	Lock  string // name of the lock
	Value string // value to write

	wait *bool
	ctx  context.Context // canceled when the program is interrupted
}

// Main runs an example and exits with code 1 if it fails.
func Main(name string, run func(ctx context.Context, p *Program) error) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	p := &Program{FlagSet: flag.NewFlagSet(name, flag.ExitOnError), ctx: ctx}
	p.StringVar(&p.Lock, "lock", "examples/"+name, "`name` of the lock")
	p.wait = p.Bool("wait", false, "wait for Enter between acquiring the lock and writing")
	p.Usage = func() {
		fmt.Fprintf(p.Output(), "usage: go run ./examples/fencing/%s [flags] VALUE\n", name)
		p.PrintDefaults()
	}
	err := run(ctx, p)
	stop()
	if err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", name, err)
		os.Exit(exitFailed)
	}
}

// Parse parses the command line and exits if it is invalid.
func (p *Program) Parse() {
	_ = p.FlagSet.Parse(os.Args[1:]) // exits on error
	if p.NArg() != 1 {
		p.UsageError("expected one VALUE to write, got %d", p.NArg())
	}
	p.Value = p.Arg(0)
}

// UsageError prints a usage error and exits with code 2.
func (p *Program) UsageError(format string, args ...any) {
	fmt.Fprintf(p.Output(), "%s: %s\n", p.Name(), fmt.Sprintf(format, args...))
	p.Usage()
	os.Exit(exitUsage)
}

// Env returns the value of an environment variable, or fallback if the variable is unset or empty.
func Env(variable, fallback string) string {
	if value := os.Getenv(variable); value != "" {
		return value
	}
	return fallback
}

// Pause reports that the lock is held and, if -wait is set, waits for Enter. It returns a
// context that is not canceled when the lock is lost.
//
// Real programs should work under the hold's own context. However, a process can be paused
// immediately after it checks that context, which makes the check useless. The returned
// context simulates such a pause.
func (p *Program) Pause(hold *recipes.Hold) (writeCtx context.Context, err error) {
	fmt.Printf("lock %q held, token %d\n", hold.Name(), hold.Token())
	if *p.wait {
		fmt.Println("press Enter to write")
		if err := p.waitForEnter(); err != nil {
			return nil, err
		}
	}
	if err := context.Cause(hold.Context()); err != nil {
		fmt.Printf("%v; writing anyway\n", err)
	}
	return p.ctx, nil
}

// waitForEnter waits for a line on standard input, or until the program is interrupted.
func (p *Program) waitForEnter() error {
	line := make(chan error, 1)
	go func() { // runs until it has read a line or the process exits
		_, err := bufio.NewReader(os.Stdin).ReadString('\n')
		if errors.Is(err, io.EOF) {
			err = errors.New("standard input was closed")
		}
		line <- err
	}()
	select {
	case err := <-line:
		return err
	case <-p.ctx.Done():
		return fmt.Errorf("interrupted: %w", p.ctx.Err())
	}
}
