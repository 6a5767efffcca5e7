package queues

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/recipes"
)

// maxBadLines is the number of invalid lines that are reported individually.
const maxBadLines = 10

// A replayable is an input that can be read a second time, in bounded memory.
type replayable struct {
	ctx         context.Context
	source      *os.File
	stored      *os.File // source if that is a regular file, and otherwise a temporary copy
	start, size int64    // the part of stored that has been read
}

// newReplayable returns an input whose reads honor ctx. The caller must call its close method.
func newReplayable(ctx context.Context, source *os.File) (r *replayable, err error) {
	r = &replayable{ctx: ctx, source: source, stored: source}
	if info, err := source.Stat(); err == nil && info.Mode().IsRegular() {
		r.start, err = source.Seek(0, io.SeekCurrent)
		return r, err
	} else if err == nil && info.IsDir() {
		return nil, cmdutil.UsageErrorf("--lines: %s is a directory", source.Name())
	}
	r.stored, err = os.CreateTemp("", "lockctl-lines-")
	if err != nil {
		return nil, fmt.Errorf("buffer the input: %w; set TMPDIR to a writable directory, or pass a regular file", err)
	}
	return r, os.Remove(r.stored.Name())
}

// Read implements io.Reader. After an error, it may still write to p.
func (r *replayable) Read(p []byte) (int, error) {
	var n int
	done := make(chan error, 1)
	go func() { // a read of standard input cannot be interrupted, so it is abandoned when lockctl exits
		var err error
		n, err = r.source.Read(p)
		done <- err
	}()
	select {
	case <-r.ctx.Done():
		return 0, context.Cause(r.ctx)
	case err := <-done:
		r.size += int64(n)
		if err == nil && r.isStream() {
			_, err = r.stored.Write(p[:n])
		}
		return n, err
	}
}

// isStream reports whether the source is a pipe, a terminal or a device.
func (r *replayable) isStream() bool { return r.stored != r.source }

func (r *replayable) replay() io.Reader { return io.NewSectionReader(r.stored, r.start, r.size) }

func (r *replayable) close() {
	if r.isStream() {
		_ = r.stored.Close() // its content is no longer needed
	}
}

// check validates and counts the lines, and logs the invalid ones. It stops at the first of them if the input may be endless.
func (b *bulkPut) check(input *replayable) error {
	bad, hint, isArray := 0, "", false
	for l, err := range b.o.readLines(input) {
		if err != nil {
			return err
		}
		b.total++
		if b.total%1000 == 0 {
			b.progress.show("checked %d lines", b.total)
		}
		if l.problem == nil {
			l.problem, isArray = l.item.Validate(), l.item.Value[0] == '['
		}
		if l.problem == nil {
			continue
		}
		if invalid := (*recipes.InvalidError)(nil); errors.As(l.problem, &invalid) && invalid.Field == "PutOptions.ID" {
			l.problem = fmt.Errorf("the ID %s", invalid.Problem)
		}
		if b.total == 1 && errors.As(l.problem, new(*json.SyntaxError)) {
			hint = `; use --text for plain text, or "jq -c" to put each JSON value on one line`
		}
		bad++
		if bad <= maxBadLines {
			b.logf("line %d: %v", l.number, l.problem)
		}
		if input.isStream() {
			return cmdutil.UsageErrorf("nothing was added, because line %d is invalid%s", l.number, hint)
		}
	}
	if bad > 0 {
		return cmdutil.UsageErrorf("nothing was added, because the input has %s%s", human.Count(bad, "invalid line"), hint)
	}
	if b.total == 1 && isArray {
		b.logf("warning: the input is one JSON array, which becomes one item; for one item per element, convert it with: jq -c '.[]'")
	}
	return nil
}
