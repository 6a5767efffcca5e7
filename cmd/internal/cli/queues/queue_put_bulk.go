package queues

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// Lines are sent in chunks. A chunk's size adapts to the store, so that a signal can wait for its outcome.
const (
	firstChunk    = 16
	chunkDuration = time.Second
	chunkTimeout  = 30 * time.Second
)

// A bulkPut is one run of "queue put --lines". It reads the input twice: to validate it, and to add the items.
type bulkPut struct {
	env      *cmdutil.Env
	o        putOptions
	queue    *queue
	header   output.Header
	progress progress

	total         int // the number of items in the input
	chunkSize     int
	counts        map[recipes.PutStatus]int
	resumeAt      int // all items before this line are done
	firstConflict int // the first line whose ID had a different value, or 0
	lastUnknown   int // the last line whose outcome is unknown, or 0
}

// putLines adds an item for each line of the input.
func putLines(ctx context.Context, env *cmdutil.Env, name string, o putOptions) (err error) {
	source := env.Stdin
	if o.lines != "-" {
		if source, err = os.Open(o.lines); err != nil {
			return cmdutil.UsageErrorf("--lines: %w", err)
		}
		defer source.Close()
	}
	ctx, c, err := backend.Connect(ctx, env, backend.NoTimeout)
	if err != nil {
		return err
	}
	defer c.Close(&err)
	b := &bulkPut{
		env: env, o: o, header: output.NewHeader(c, name), progress: newProgress(env),
		chunkSize: firstChunk, counts: map[recipes.PutStatus]int{}, resumeAt: o.fromLine,
	}
	b.queue, err = recipes.NewQueue[json.RawMessage](c.Recipes, name, &o.queue)
	if err != nil {
		return err
	}
	if cmdutil.IsTerminal(source) {
		env.Logf("reading one item per line from the terminal; press Ctrl-D to finish")
	}
	input, err := newReplayable(ctx, source)
	if err != nil {
		return err
	}
	defer input.close()
	return b.run(ctx, input)
}

func (b *bulkPut) run(ctx context.Context, input *replayable) error {
	defer b.progress.clear()
	brokenPipe := make(chan os.Signal, 1) // the signal would kill lockctl before it has reported what was added
	signal.Notify(brokenPipe, syscall.SIGPIPE)
	defer signal.Stop(brokenPipe)
	sameIDs := ""
	if b.o.idField == "" && b.o.idPrefix == "" {
		b.o.idPrefix = rand.Text()[:16] + "-"
		sameIDs = " --id-prefix " + b.o.idPrefix
	}
	if err := b.check(input); err != nil {
		if cmdutil.ExitCode(err) != cmdutil.ExitUsage {
			b.logf("nothing was added")
		}
		return err
	}
	if err := b.sendAll(ctx, input.replay()); err != nil {
		b.logf("%s before stopping at line %d", b.summary(), b.resumeAt)
		if b.lastUnknown > 0 {
			b.logf("lines %d to %d may have been added too; later lines were not sent", b.resumeAt, b.lastUnknown)
			b.logf("continuing adds one of them again only if a worker has already finished it")
		}
		b.logf("to continue, repeat the command on the same input with: --from-line %d%s", b.resumeAt, sameIDs)
		return explainFull(err)
	}
	b.progress.clear()
	if b.firstConflict > 0 {
		return cmdutil.UsageErrorf("%s; "+conflictAdvice, b.summary())
	}
	if b.env.JSON() {
		return nil
	}
	return output.WriteLine(b.env, b.summary())
}

func (b *bulkPut) logf(format string, args ...any) {
	b.progress.clear()
	b.env.Logf(format, args...)
}

func (b *bulkPut) done() int {
	return b.counts[recipes.PutAdded] + b.counts[recipes.PutSkipped] + b.counts[recipes.PutConflict]
}

func (b *bulkPut) summary() string {
	text := fmt.Sprintf("added %d of %s", b.counts[recipes.PutAdded], human.Count(b.total, "item"))
	if n := b.counts[recipes.PutSkipped]; n > 0 {
		text += fmt.Sprintf(" and skipped %d with a duplicate ID", n)
	}
	if n := b.counts[recipes.PutConflict]; n > 0 {
		text += fmt.Sprintf(", but rejected %d whose ID has a different value in the queue (the first on line %d)", n, b.firstConflict)
	}
	return text
}

// sendAll adds the items of an input that has passed check.
func (b *bulkPut) sendAll(ctx context.Context, input io.Reader) error {
	sending, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer cmdutil.Go(sending, func(running context.Context) { // after a signal, give the current chunk time to finish
		select {
		case <-ctx.Done():
			_ = retry.Sleep(running, backend.RequestTimeout)
			cancel()
		case <-running.Done():
		}
	})()
	var chunk []line
	size := 0
	for l, err := range b.o.readLines(input) {
		if err = cmp.Or(ctx.Err(), err); err != nil {
			return err
		}
		if l.problem != nil {
			break
		}
		chunk, size = append(chunk, l), size+len(l.item.Value)
		if len(chunk) < min(b.chunkSize, b.total-b.done()) && size < driver.MaxCreatedBytes {
			continue
		}
		if err := b.send(sending, chunk); err != nil {
			return err
		}
		chunk, size = chunk[:0], 0
		b.progress.show("sent %d of %d items (%d%%)", b.done(), b.total, 100*b.done()/max(b.total, 1))
	}
	if b.done() != b.total {
		return cmdutil.UsageErrorf("the input file was modified after it had been validated")
	}
	return nil
}

// send adds the items of a chunk, and records their outcomes.
func (b *bulkPut) send(ctx context.Context, chunk []line) error {
	ctx, cancel := context.WithTimeout(ctx, chunkTimeout)
	defer cancel()
	items := make([]recipes.PutItem[json.RawMessage], len(chunk))
	for i, l := range chunk {
		items[i] = l.item
	}
	start := time.Now()
	outcomes, err := b.queue.PutMany(ctx, items)
	if errors.Is(err, recipes.ErrConflict) { // reported at the end
		err = nil
	}
	perItem := max(time.Since(start)/time.Duration(len(items)), 1)
	b.chunkSize = int(min(max(chunkDuration/perItem, 1), driver.MaxCreated))
	var writeErr error
	for i, outcome := range outcomes {
		b.counts[outcome.Status]++
		if outcome.Status == recipes.PutConflict {
			b.firstConflict = cmp.Or(b.firstConflict, chunk[i].number)
		}
		switch {
		case outcome.Status == recipes.PutNotSent:
			continue
		case outcome.Status == recipes.PutUnknown:
			b.lastUnknown = chunk[i].number
		case b.lastUnknown+b.counts[recipes.PutNotSent] == 0:
			b.resumeAt = chunk[i].number + 1
		}
		if b.env.JSON() && writeErr == nil {
			writeErr = output.WriteJSON(b.env, putLineJSON{b.header, chunk[i].number, outcome.ID, string(outcome.Status)})
		}
	}
	return cmp.Or(err, writeErr)
}

// putLineJSON is the JSON output of "lockctl queue put --lines", for each line that was sent.
type putLineJSON struct {
	output.Header
	Line   int    `json:"line"`   // the line number, starting at 1
	ID     string `json:"id"`     // the item's ID
	Status string `json:"status"` // "added", "skipped" for a duplicate ID, "conflict" if that ID has a different value, or "unknown" if the backend did not reply
}
