package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl"
	"github.com/lockctl/lockctl/internal/concurrency/parallel"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/recipes"
)

// A workloadStep uses a command or a recipe on objects that are called "job". It has a shell script or a function.
type workloadStep struct {
	name, script string
	run          func(ctx context.Context, c *recipes.Client, size int) error
}

// scriptFunctions are available to each script. SIZE is the number of items or names that a script should use, and DIRECT is the
// backend for the commands that only support the one under test.
const scriptFunctions = `
set -eu
trap 'kill $(jobs -p) 2>/dev/null || true; wait' EXIT
direct() { LOCKCTL_BACKEND=$DIRECT lockctl "$@"; }
await() { until "$@" >/dev/null 2>&1; do sleep 0.05; done; }
shows() { direct show job -o json | grep -q "$1"; }
churn() { seq -f '"%0100g"' "$CHURN" | direct queue put "job-churn-$STEP" --lines -; }
stop() { kill "$1"; wait "$1" || true; }
`

// workload has every command and recipe that concerns one name.
var workload = []workloadStep{
	{name: "hold", script: `lockctl hold job -- true; lockctl hold job --shared -- true; lockctl hold job --build 7 -- true; lockctl build job`},
	{name: "hold many", script: `lockctl hold $(seq -f job/%g "$((SIZE / 20))") -- true; lockctl hold --any job/1 job/2 -- true`},
	{name: "semaphore", script: `lockctl hold job/pool --at-most 2 -- true; lockctl semaphore job/pool 3`},
	{name: "waiter", script: `
		LOCKCTL_BACKEND=$DIRECT lockctl hold job --label first -- sleep 600 & first=$!; await shows first
		lockctl hold job --label second -- true & await shows second; churn; stop $first; wait $!`},
	{name: "acquire", script: `
		lockctl acquire job --for 1h --id run; lockctl hold job --id run -- true; lockctl renew job --id run --for 1h; lockctl release job --id run`},
	{name: "operator", script: `
		LOCKCTL_BACKEND=$DIRECT lockctl hold job --label first --release-when-asked -- sleep 600 & await shows first
		lockctl why job; lockctl ask job --reason test; wait $! || true
		LOCKCTL_BACKEND=$DIRECT lockctl hold job --label second -- sleep 600 & await shows second
		lockctl break job --reason test --yes`},
	{name: "freeze", script: `lockctl freeze job --reason test; lockctl unfreeze job --reason test`},
	{name: "elect", script: `
		lockctl elect job --value first -- sleep 600 & first=$!
		lockctl elect job --observe >out & await grep first out; churn; stop $first
		lockctl elect job --value second -- sleep 600 & await grep second out`},
	{name: "job", script: `
		lockctl job job --every 24h -- touch ran & await shows '"job"'; churn
		lockctl job run job --wait; lockctl job pause job --reason test; lockctl job resume job; lockctl job job --state`},
	{name: "cron", script: `echo '0 0 1 1 * true' >crontab; lockctl cron crontab --prefix job/ --location UTC & await sh -c 'LOCKCTL_BACKEND=$DIRECT lockctl ls job/ --kind job | grep job/'`},
	{name: "queue put", script: `
		lockctl queue put job one --id one; seq -f '"%0100g"' "$SIZE" | lockctl queue put job --lines -
		lockctl queue ls job; lockctl queue show job one; lockctl queue pause job; lockctl queue resume job`},
	{name: "queue take", script: `
		lockctl queue take job --max-attempts 1 -- false || true; lockctl queue requeue job --all
		lockctl queue rm job --all --state ready
		lockctl queue take job --follow -- sh -c 'cat >>out' &
		direct queue put job first; await grep first out; churn; direct queue put job second; await grep second out`},
	{name: "limit", script: `
		lockctl limit set job --rate 100/s; lockctl limit take job; lockctl limit take job --key ann; lockctl limit run job -- true; lockctl limit show job`},
	{name: "register", script: `lockctl cas job 0 1; lockctl set job 2; lockctl get job`},
	{name: "barrier", script: `
		lockctl barrier set job; lockctl barrier wait job & churn; lockctl barrier lift job; wait $!; lockctl barrier enter job --count 1 -- true`},
	{name: "latch", script: `lockctl latch wait job --count 1 & churn; lockctl latch down job --count 1; wait $!; lockctl latch rm job`},
	{name: "group", script: `
		lockctl group watch job -o json >out & await test -s out; churn
		lockctl group join job --meta '"here"' -- sleep 600 & await grep here out; lockctl group ls job`},
	{name: "show", script: `lockctl show job`},
	{name: "watch", script: `lockctl watch --exact job -o json >out & await test -s out; churn; direct set job 42424242; await grep 42424242 out`},
	{name: "prefix", script: `
		lockctl ls job/; lockctl problems job/ || true; lockctl limit ls job/; lockctl limit prune job; lockctl limit rm job
		lockctl watch job/ -o json >out & await test -s out; churn; direct set job/x 42424242; await grep 42424242 out`},
	{name: "rm", script: `lockctl rm job --kind register; lockctl rm job --kind queue`},
	{name: "Counter", run: useCounter},
	{name: "Once", run: useOnce},
	{name: "Partition", run: usePartition},
	{name: "Multi", run: useMulti},
}

func useCounter(ctx context.Context, c *recipes.Client, size int) error {
	counter, err := c.Counter("job")
	for i := 0; i < size/20 && err == nil; i++ {
		_, err = counter.Add(ctx, 1)
	}
	return err
}

func useOnce(ctx context.Context, c *recipes.Client, size int) error {
	once, err := recipes.NewOnce[int](c, "job", &recipes.OnceOptions{Retention: time.Hour})
	if err != nil {
		return err
	}
	return parallel.For(ctx, size/4, max(1, size/100), func(ctx context.Context, i int) error {
		_, err := once.Do(ctx, fmt.Sprint(i), func(context.Context, *recipes.Hold) (int, error) { return i, nil })
		return err
	})
}

func usePartition(ctx context.Context, c *recipes.Client, size int) error {
	partition, err := c.Partition("job", size/20, nil)
	if err != nil {
		return err
	}
	running, stop := context.WithCancel(ctx)
	defer stop()
	started := make(chan struct{}, partition.Shards())
	err = partition.Run(running, func(ctx context.Context, _ *recipes.Shard) error {
		started <- struct{}{}
		if len(started) == cap(started) {
			stop()
		}
		<-ctx.Done()
		return nil
	})
	if len(started) == cap(started) {
		return nil
	}
	return fmt.Errorf("%d shards have started: %w", len(started), err)
}

func useMulti(ctx context.Context, c *recipes.Client, size int) error {
	locks := map[string]recipes.Locker[*recipes.Hold]{}
	for i := range size / 4 {
		m, err := c.Mutex(fmt.Sprint("job/", i), nil)
		if err != nil {
			return err
		}
		locks[m.Name()] = m
	}
	multi, err := recipes.NewMulti(locks)
	if err != nil {
		return err
	}
	hold, err := multi.Lock(ctx)
	if err != nil {
		return err
	}
	return hold.Unlock(ctx)
}

// A stage has what a step needs.
type stage struct {
	backend, direct string // see scriptFunctions
	size            int
	churn           int // the number of items that other clients add while a script waits
}

// dialQuietly returns a client for a URL without a TTL.
func dialQuietly(ctx context.Context, url string) (*recipes.Client, error) {
	return lockctl.Dial(ctx, fmt.Sprint(url, "?ttl=", quiet.TTL), nil)
}

func (s stage) play(t *testing.T, number int, step workloadStep) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*waitTimeout)
	defer cancel()
	if step.run != nil {
		c, err := dialQuietly(ctx, s.backend)
		require.NoError(t, err)
		require.NoError(t, errors.Join(step.run(ctx, c, s.size), c.Close()), step.name)
		return
	}
	cmd := exec.CommandContext(ctx, "bash", "-c", scriptFunctions+step.script)
	cmd.Dir, cmd.WaitDelay = t.TempDir(), time.Second
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) } // lets the script stop its commands
	cmd.Env = append(os.Environ(), fmt.Sprint("LOCKCTL_BACKEND=", s.backend, "?ttl=", quiet.TTL), fmt.Sprint("DIRECT=", s.direct, "?ttl=", quiet.TTL),
		fmt.Sprint("SIZE=", s.size), fmt.Sprint("CHURN=", s.churn), fmt.Sprint("STEP=", number))
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s: %s", step.name, out[max(0, len(out)-2000):])
}
