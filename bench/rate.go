package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/testing/testserver"
)

// ratesCommand is the subcommand that benchmarks shared rate limits. It has a separate report, because time per
// operation is not its main measure.
const ratesCommand = "rates"

// A rateScenario is a limit, a load, and the contenders that enforce the limit.
type rateScenario struct {
	name, title string
	limit       rateLimit
	processes   []int
	contenders  []string
	zk          bool // also run lockctl on ZooKeeper
	// load is the evenly paced traffic, in percent of the rate; 0 for an overload scenario.
	load int64
	// maxFalsePercent is the goal for paced traffic: false rejections must stay below this percentage of the requests.
	// 0 allows none.
	maxFalsePercent int64
	// The goals under overload, for lockctl on etcd with 8 processes.
	utilization float64
	p99         time.Duration // 0 means no goal
}

func (s *rateScenario) paced() bool { return s.load > 0 }

// rateScenarios lists the overload scenarios, followed by the paced ones.
var rateScenarios = append([]rateScenario{
	{
		name: "million", title: "Overload at 1,000,000 per second, with slack",
		limit:     rateLimit{Rate: 1_000_000, Burst: 1_000_000, Slack: 1_000_000, Period: 500 * time.Millisecond},
		processes: []int{1, 8, 32}, contenders: []string{rateLeased, rateLocal, rateRedis, rateEtcdCAS}, zk: true,
		utilization: 0.99, p99: 10 * time.Microsecond,
	},
	{
		name: "strict", title: "Overload at 5,000 per second, without slack",
		limit:     rateLimit{Rate: 5_000, Burst: 5_000, Period: time.Second},
		processes: []int{1, 8, 32}, contenders: []string{rateLeased, rateExact, rateLocal, rateRedis, rateEtcdCAS}, zk: true,
		utilization: 0.98,
	},
}, pacedScenarios()...)

// A rateRow holds the results for one scenario, contender and number of processes.
type rateRow struct {
	scenario  *rateScenario
	contender string
	processes int
	seconds   float64

	admitted, denied        int64
	overshoot, maxOvershoot float64 // tokens above burst + rate in the worst window: certain and possible
	fairness                float64
	commits                 float64 // per second; negative if not counted
	p50, p99                time.Duration
	skipReason              string

	falseRejections, skipped int64 // only for paced traffic
}

// runRates implements the rates subcommand.
func runRates(ctx context.Context, d *driver) error {
	b := &rateBench{driver: d}
	flags := flag.NewFlagSet("bench "+ratesCommand, flag.ContinueOnError)
	d.defineFlags(flags, "run only the rows that match `REGEXP`, such as million/8/redis_rate or paced-100-90/32/lockctl",
		"write the Markdown report to `FILE`")
	flags.DurationVar(&b.measure, "duration", 20*time.Second, "measurement time per row")
	flags.DurationVar(&b.warm, "warm", 4*time.Second, "warm-up time per overload row, to use up the burst")
	if err := d.parse(flags); err != nil {
		return err
	}
	return d.run("the results will be unreliable", func() error { return b.runAll(ctx) })
}

// runAll measures the selected rows, and writes the report.
func (b *rateBench) runAll(ctx context.Context) (err error) {
	defer func() { err = errors.Join(err, b.close()) }()
	var rows []rateRow
	for i := range rateScenarios {
		s := &rateScenarios[i]
		for _, n := range s.processes {
			for _, c := range s.allContenders() {
				if !b.only.MatchString(fmt.Sprintf("%s/%d/%s", s.name, n, c)) {
					continue
				}
				if ctx.Err() != nil {
					return context.Cause(ctx)
				}
				row, err := b.row(ctx, s, n, c)
				if err != nil {
					return err
				}
				rows = append(rows, row)
			}
		}
	}
	page := ratePage{command: b.command, facts: append(b.facts, b.versions(ctx)...), rows: rows, measure: b.measure, warm: b.warm}
	return b.writeReport(page.write)
}

const onZooKeeper = " on ZooKeeper"

func (s *rateScenario) allContenders() []string {
	all := slices.Clone(s.contenders)
	if s.zk {
		all = slices.Insert(all, 1, rateLeased+onZooKeeper)
	}
	return all
}

// A rateBench is one run of the rates subcommand. It starts each server on first use.
type rateBench struct {
	*driver
	warm, measure   time.Duration
	etcd, zk, redis backend
	runs            int
}

func (b *rateBench) close() error {
	var err error
	for _, s := range []backend{b.etcd, b.zk, b.redis} {
		if s != nil {
			err = errors.Join(err, s.close())
		}
	}
	return err
}

// row measures one contender. If a dependency is not installed, the row records that instead.
func (b *rateBench) row(ctx context.Context, s *rateScenario, n int, contender string) (rateRow, error) {
	row := rateRow{scenario: s, contender: contender, processes: n, commits: -1, seconds: b.measure.Seconds()}
	b.runs++
	work := rateWorkerConfig{
		Contender: strings.TrimSuffix(contender, onZooKeeper), Name: fmt.Sprint("rate-", b.runs), Processes: n, Limit: s.limit,
		Load: s.load, Measure: b.measure,
	}
	if !s.paced() {
		work.Warm = b.warm
	}
	url, store, err := b.backendFor(ctx, contender)
	var notInstalled testserver.NotInstalledError
	if errors.As(err, &notInstalled) {
		row.skipReason = notInstalled.Error()
		b.logf("%s, %d, %s: not measured: %v", s.name, n, contender, notInstalled)
		return row, nil
	}
	if err != nil {
		return row, err
	}
	work.URL = url
	results, commits, err := b.runWorkers(ctx, work, store)
	if err != nil {
		return row, fmt.Errorf("%s, %d, %s: %w", s.name, n, contender, err)
	}
	row.commits = commits
	if s.paced() {
		row.evaluatePaced(results)
	} else {
		row.evaluate(results)
	}
	b.logf("%s, %d, %s: %s", s.name, n, contender, strings.Join(row.cells()[2:], " "))
	return row, nil
}

// backendFor returns the URL that the contender connects to, and the backend whose commits are counted, if any.
func (b *rateBench) backendFor(ctx context.Context, contender string) (string, backend, error) {
	var err error
	switch {
	case contender == rateLocal:
		return "", nil, nil
	case contender == rateRedis:
		if b.redis == nil {
			b.redis, err = leaseServers(startRedis).start(ctx, b.workspace, 1)
			if err != nil {
				return "", nil, err
			}
		}
		return redisURL(b.redis.addrs(), ""), nil, nil
	case strings.HasSuffix(contender, onZooKeeper):
		if b.zk == nil {
			b.zk, err = startZK(ctx, b.workspace, 1)
			if err != nil {
				return "", nil, err
			}
		}
		return "zk://" + b.zk.addrs()[0] + "/bench", b.zk, nil
	}
	if b.etcd == nil {
		b.etcd, err = startEtcd(ctx, b.workspace, 1)
		if err != nil {
			return "", nil, err
		}
	}
	return "etcd://" + b.etcd.addrs()[0] + "/bench", b.etcd, nil
}

// runWorkers launches the workers, gives them a common start time, and collects their results.
func (b *rateBench) runWorkers(ctx context.Context, work rateWorkerConfig, store backend) (results []rateResult, commits float64, err error) {
	self, err := os.Executable()
	if err != nil {
		return nil, 0, err
	}
	var processes []*process
	defer func() {
		for _, p := range processes {
			err = errors.Join(err, p.stop())
		}
	}()
	for i := range work.Processes {
		work.Index = i
		text, err := json.Marshal(work)
		if err != nil {
			return nil, 0, err
		}
		p, err := startProcess(exec.Command(self, rateWorkerCommand, string(text)))
		if err != nil {
			return nil, 0, err
		}
		processes = append(processes, p)
	}
	for _, p := range processes {
		if _, err := p.readLine(startTimeout); err != nil {
			return nil, 0, err
		}
	}
	startAt := time.Now().Add(500 * time.Millisecond)
	for _, p := range processes {
		if err := p.writeLine(strconv.FormatInt(startAt.UnixNano(), 10)); err != nil {
			return nil, 0, err
		}
	}
	commits, err = commitRate(ctx, store, startAt.Add(work.Warm), work.Measure)
	if err != nil {
		return nil, 0, err
	}
	for _, p := range processes {
		line, err := p.readLine(work.Warm + work.Measure + startTimeout)
		if err != nil {
			return nil, 0, err
		}
		var r rateResult
		if err := json.Unmarshal([]byte(line), &r); err != nil {
			return nil, 0, fmt.Errorf("%s: %w", line, err)
		}
		results = append(results, r)
	}
	return results, commits, nil
}

// commitRate waits until from, and returns the backend's commits per second over about d. It returns -1 if store is
// nil.
func commitRate(ctx context.Context, store backend, from time.Time, d time.Duration) (float64, error) {
	if store == nil {
		return -1, nil
	}
	time.Sleep(time.Until(from))
	before, err := store.counts(ctx)
	if err != nil {
		return 0, err
	}
	began := time.Now()
	time.Sleep(d - 100*time.Millisecond)
	after, err := store.counts(ctx)
	if err != nil {
		return 0, err
	}
	return (after[0].Value - before[0].Value) / time.Since(began).Seconds(), nil
}

// evaluate computes the figures of an overload row from the results of all processes.
func (r *rateRow) evaluate(results []rateResult) {
	var times histogram
	var certain, possible []int64
	var sum, squares float64
	for _, p := range results {
		r.admitted += p.Admitted
		r.denied += p.Denied
		times.merge(p.Times)
		sum += float64(p.Admitted)
		squares += float64(p.Admitted) * float64(p.Admitted)
		for len(certain) < len(p.Sure) {
			certain, possible = append(certain, 0), append(possible, 0)
		}
		for i := range p.Sure {
			certain[i] += p.Sure[i]
			possible[i] += p.Sure[i] + p.Unsure[i]
		}
	}
	r.p50, r.p99 = times.quantile(0.5), times.quantile(0.99)
	r.overshoot, r.maxOvershoot = overshoot(certain, r.scenario.limit), overshoot(possible, r.scenario.limit)
	if squares > 0 {
		r.fairness = sum * sum / (float64(len(results)) * squares)
	}
}

// overshoot returns the most tokens spent above burst + rate × window, in any window of whole milliseconds.
func overshoot(byMilli []int64, limit rateLimit) float64 {
	perMilli := float64(limit.Rate) / 1000
	level, worst := 0.0, 0.0
	for _, n := range byMilli {
		level = max(level, 0) + float64(n) - perMilli
		worst = max(worst, level)
	}
	return max(worst-float64(limit.Burst), 0)
}
