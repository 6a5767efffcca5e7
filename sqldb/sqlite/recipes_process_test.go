//go:build unix

package sqlite_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/sqlite"
)

// roleEnv makes the test binary play a role, on the file that is its argument.
const roleEnv = "LOCKCTL_SQLITE_TEST_ROLE"

// increments is how often a counting process increments the counter.
const increments = 20

func init() {
	role := map[string]func(ctx context.Context, file string) error{
		"count": countQueued, "count with leases": countLeased, "hold": holdAndClaim, "flood": flood, "view": viewReadOnly,
	}[os.Getenv(roleEnv)]
	if role == nil {
		return
	}
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin) // ends with the parent
		os.Exit(2)
	}()
	if err := role(context.Background(), os.Args[1]); err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
	fmt.Println("done")
	os.Exit(0)
}

// A process is a child that plays a role.
type process struct {
	cmd   *exec.Cmd
	lines *bufio.Scanner
}

func startProcess(t *testing.T, role, file string) *process {
	t.Helper()
	self, err := os.Executable()
	require.NoError(t, err)
	cmd := exec.CommandContext(testwait.Context(t), self, file)
	cmd.Env, cmd.Stderr = append(os.Environ(), roleEnv+"="+role), os.Stderr
	_, err = cmd.StdinPipe()
	require.NoError(t, err)
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	p := &process{cmd, bufio.NewScanner(out)}
	t.Cleanup(p.kill)
	return p
}

func (p *process) kill() {
	_ = p.cmd.Process.Kill() // it may have exited
	_ = p.cmd.Wait()
}

func (p *process) line(t *testing.T) string {
	t.Helper()
	require.True(t, p.lines.Scan(), "the process exited")
	return p.lines.Text()
}

// increment increments a counter in a plain file, and checks that fencing tokens increase.
func increment(ctx context.Context, locker recipes.Locker[*recipes.Hold], file string) error {
	for range increments {
		hold, err := locker.Lock(ctx)
		if err != nil {
			return err
		}
		var n, last uint64
		if text, err := os.ReadFile(file + ".count"); err == nil {
			if _, err := fmt.Sscan(string(text), &n, &last); err != nil || hold.Token() <= last {
				return fmt.Errorf("token %d follows %q", hold.Token(), text)
			}
		}
		if err := errors.Join(os.WriteFile(file+".count", fmt.Append(nil, n+1, hold.Token()), 0o600), hold.Unlock(ctx)); err != nil {
			return err
		}
	}
	return nil
}

func countQueued(ctx context.Context, file string) error {
	c, err := sqlite.Dial(ctx, "sqlite:"+escape(file), patient())
	if err != nil {
		return err
	}
	m, _ := c.Mutex("job", nil) // the name is valid
	return errors.Join(increment(ctx, m, file), c.Close())
}

func countLeased(ctx context.Context, file string) error {
	c, err := sqlite.DialLeases(ctx, "sqlite:"+escape(file)+"?poll=20ms", patient())
	if err != nil {
		return err
	}
	m, _ := c.Mutex("job", nil) // the name is valid
	return errors.Join(increment(ctx, m, file), c.Close())
}

// TestProcessesShareLock also has processes create the file concurrently.
func TestProcessesShareLock(t *testing.T) {
	t.Parallel()
	file := newFile(t)
	var all []*process
	for range 4 {
		all = append(all, startProcess(t, "count", file))
	}
	testwait.Eventually(t, "the first hold", func() bool {
		_, err := os.Stat(file + ".count")
		return err == nil
	})
	all = append(all, startProcess(t, "count with leases", file), startProcess(t, "count with leases", file))
	for _, p := range all {
		require.Equal(t, "done", p.line(t))
	}
	text, err := os.ReadFile(file + ".count")
	require.NoError(t, err)
	require.Equal(t, strconv.Itoa(len(all)*increments), strings.Fields(string(text))[0])
}

// holdAndClaim holds a lock and a work item until it is killed.
func holdAndClaim(ctx context.Context, file string) error {
	c, err := sqlite.Dial(ctx, "sqlite:"+escape(file)+"?ttl=5s", patient())
	if err != nil {
		return err
	}
	m, _ := c.Mutex("job", nil) // the names are valid
	q, _ := recipes.NewQueue[string](c, "work", nil)
	if _, err := q.Put(ctx, "payment", nil); err != nil {
		return err
	}
	if _, err := q.Take(ctx); err != nil {
		return err
	}
	hold, err := m.Lock(ctx)
	if err != nil {
		return err
	}
	fmt.Println(hold.Token())
	<-hold.Context().Done()
	return context.Cause(hold.Context())
}

func TestKilledProcess(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	file := newFile(t)
	holder := startProcess(t, "hold", file)
	token, err := strconv.ParseUint(holder.line(t), 10, 64)
	require.NoError(t, err)
	c := dialRecipes(t, file, nil)
	q, err := recipes.NewQueue[string](c, "work", nil)
	require.NoError(t, err)
	waiter, worker := locktest.Async(t.Context(), queued(t, c, "job").Lock), locktest.Async(t.Context(), q.Take)
	suite.WaitForEntries(t, c, "job", 2)
	require.True(t, waiter.Waiting() && worker.Waiting())
	holder.kill()
	require.Greater(t, waiter.Granted(t).Token(), token)
	require.Equal(t, "payment", worker.Granted(t).Value)
	require.Equal(t, 1, count(t, openPool(t, file, "WAL"), "distributed_locks_sessions"))
}

// flood writes as fast as it can until it is killed.
func flood(ctx context.Context, file string) error {
	c, err := sqlite.Dial(ctx, "sqlite:"+escape(file), patient())
	if err != nil {
		return err
	}
	failed := make(chan error)
	for i := range 8 {
		register, _ := recipes.NewRegister[int](c, fmt.Sprint(os.Getpid(), "-", i)) // the name is valid
		go func() {
			for n, known, err := 0, register.Empty(), error(nil); ; n++ {
				if known, err = known.Swap(ctx, n); err != nil {
					failed <- err
				}
			}
		}()
	}
	fmt.Println("started")
	return <-failed
}

// TestBusyProcessesLetOthersRenew includes a lease client, which waits only in SQLite's busy handler.
func TestBusyProcessesLetOthersRenew(t *testing.T) {
	tier.RealTime(t)
	soak.Heavy(t)
	ttl := soak.Or(12*time.Second, 5*time.Second) // on a busy machine, a flooding process can be descheduled while it has the lock
	file := newFile(t)
	holds := []*recipes.Hold{
		locktest.Lock(t, queued(t, dialRecipes(t, file, withTTL(ttl)), "queued").Lock), mustLock(t, dial(t, file, withTTL(ttl)), "plain"),
	}
	for range 3 {
		require.Equal(t, "started", startProcess(t, "flood", file).line(t))
	}
	end := time.Now().Add(soak.Or(ttl*5/4, 4*ttl))
	for _, hold := range holds {
		testwait.Eventually(t, "renewals", func() bool { return hold.Context().Err() != nil || hold.Deadline().After(end) })
		require.NoError(t, context.Cause(hold.Context()))
	}
}

// viewReadOnly prints what a user without write permission gets from each kind of request.
func viewReadOnly(ctx context.Context, file string) error {
	if os.Getuid() == 0 { // root can write to any file
		if err := syscall.Setuid(65534); err != nil {
			return err
		}
	}
	report := func(err error) {
		fmt.Println(errors.Is(err, recipes.ErrDenied), errors.Is(err, recipes.ErrNoStore), err)
	}
	url := "sqlite:" + escape(file)
	for _, table := range []string{"", "missing"} {
		_, err := sqlite.Dial(ctx, url, &sqldb.Options{Table: table})
		report(err)
	}
	c, err := sqlite.Dial(ctx, url, &sqldb.Options{Existing: true})
	if err != nil {
		return err
	}
	m, _ := c.Mutex("other", nil) // the name is valid
	_, err = m.TryLock(ctx)
	report(err)
	for change, err := range c.Watch(ctx, recipes.Filter{}) {
		if err = errors.Join(err, change.Err); err != nil {
			return err
		}
		if change.Kind == recipes.ObjectChanged && change.Object.Name == "job" {
			fmt.Println("holders:", change.Object.Holding)
			if change.Object.Gone() {
				break
			}
		}
	}
	return c.Close()
}

func TestReadOnlyUser(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	dir, err := os.MkdirTemp("", "lockctl-reader-") // other users cannot traverse the parent of t.TempDir
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	require.NoError(t, os.Chmod(dir, 0o777))
	file := filepath.Join(dir, "locks.db")
	holder := startProcess(t, "hold", file)
	holder.line(t)
	for _, suffix := range []string{"", "-wal", "-shm"} {
		require.NoError(t, os.Chmod(file+suffix, 0o444))
	}
	viewer := startProcess(t, "view", file)
	require.Regexp(t, "^true false .*cannot write to", viewer.line(t))
	require.Regexp(t, "^true true .*cannot write to .*"+sqldb.SchemaAdvice+"$", viewer.line(t))
	require.Regexp(t, "^true false .*cannot write to", viewer.line(t))
	require.Equal(t, "holders: 1", viewer.line(t))
	holder.kill()
	require.Equal(t, "holders: 0", viewer.line(t), "the viewer omits the expired session, which it cannot remove")
	require.Equal(t, "done", viewer.line(t))
	files, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Len(t, files, 3)
}
