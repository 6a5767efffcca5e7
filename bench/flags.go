package main

import (
	"flag"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// newBench parses the flags of the modes that run scenarios.
func newBench(d *driver) (*bench, error) {
	b := &bench{driver: d}
	flags := flag.NewFlagSet("bench", flag.ContinueOnError)
	d.defineFlags(flags, "run only the scenarios that match `REGEXP`", "write a Markdown report to `FILE`, and charts to its directory")
	duration, nodes := 2*time.Second, "1"
	switch d.subcommand {
	case recipesCommand:
		duration = 500 * time.Millisecond
	case "":
		flags.StringVar(&nodes, "nodes", nodes, "comma-separated etcd and ZooKeeper cluster `SIZES`, such as 1,3")
	}
	flags.IntVar(&b.rounds, "rounds", 5, "number of measured rounds; each contender runs once per round")
	flags.DurationVar(&b.duration, "duration", duration, "measurement time per contender and round")
	contenders := flags.String("contenders", "", "run only the contenders that match `REGEXP`")
	flags.StringVar(&d.cpuProfile, "cpuprofile", "", "write a CPU profile of the in-process clients to `FILE`")
	flags.StringVar(&d.memProfile, "memprofile", "", "write an allocation profile of the in-process clients to `FILE`")
	flags.BoolVar(&b.quick, "quick", false, "run 2 rounds of 200 ms, as a smoke test")
	if err := d.parse(flags); err != nil {
		return nil, err
	}
	if b.quick {
		b.rounds, b.duration = 2, 200*time.Millisecond
	}
	switch {
	case b.rounds < 1:
		return nil, fmt.Errorf("-rounds must be at least 1, not %d", b.rounds)
	case b.duration < 10*time.Millisecond:
		return nil, fmt.Errorf("-duration must be at least 10ms, not %v", b.duration)
	}
	return b, b.parseSelectors(nodes, *contenders)
}

func (b *bench) parseSelectors(nodes, contenders string) (err error) {
	for text := range strings.SplitSeq(nodes, ",") {
		n, err := strconv.Atoi(text)
		if err != nil || n < 1 || n%2 == 0 {
			return fmt.Errorf("-nodes %s: %q is not a positive odd number", nodes, text)
		}
		b.nodes = append(b.nodes, n)
	}
	b.contenders, err = regexp.Compile(contenders)
	if err != nil {
		return fmt.Errorf("-contenders: %w", err)
	}
	return nil
}
