//go:build linux

package main

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/cluster"
	"github.com/lockctl/lockctl/chaos/internal/worker"
	"github.com/lockctl/lockctl/recipes/driver"
)

// leaveRubbish has another program write what no client of ours would, into objects of its own of
// every kind, and where that takes nothing away from anybody, into those that workers use.
func leaveRubbish(ctx context.Context, s *stage) (string, error) {
	other, err := s.cluster.Foreign(ctx)
	if err != nil {
		return "", err
	}
	s.after(func() error {
		s.acting.Wait()
		return other.Close(ctx)
	})
	known, err := other.Values(ctx, worker.Root)
	if err != nil {
		return "", err
	}
	r := &rubbish{rand: s.rand, known: known}
	s.every(5*time.Millisecond, 20*time.Millisecond, func() {
		for range 5 {
			queue, form, value := r.next(s)
			_ = other.Leave(ctx, worker.Root+"/"+queue, form, value) // another fault may be in the way
		}
	})
	return fmt.Sprintf("malformed data, including corrupted copies of %d stored values", len(known)), nil
}

// rubbish is what a program could write that knows little of ours, or is broken.
type rubbish struct {
	rand  *rand.Rand
	known [][]byte // that clients have written
	count int
}

// A target is where rubbish can go without taking anything away from anybody.
type target struct {
	space, name string
	form        cluster.Form
}

// next says what to write into which queue, and as what.
func (r *rubbish) next(s *stage) (queue string, form cluster.Form, value []byte) {
	r.count++
	name := fmt.Sprintf("rubbish-%d", r.count%2000)
	own := target{oneOf(r.rand, spaces...), oneOf(r.rand, name, name+driver.PartSeparator+"7"), cluster.Form(r.rand.IntN(3))}
	switch r.rand.IntN(4) {
	case 0: // what clients can't take for theirs is nowhere in the way
		own.form = cluster.Other
		own.name = oneOf(r.rand, "hot", "work", "team", "lead", "visits")
	case 1:
		beside := []target{
			{driver.SpaceItem, "work" + driver.PartSeparator + name, cluster.Value},
			{driver.SpaceGroup, "team", cluster.Entry},
			{driver.SpacePartition, "shards", cluster.Entry},
			{driver.SpaceInbox, s.log.session(s.crew.proc(s.worker())), cluster.Entry},
		}
		t := oneOf(r.rand, beside...)
		if t.name != "" {
			return t.queue(), t.form, r.wild()
		}
	}
	if r.rand.IntN(2) == 0 && len(r.known) > 0 {
		return own.queue(), own.form, r.spoiled()
	}
	return own.queue(), own.form, r.wild()
}

func (t target) queue() string { return t.space + "/" + driver.Escape(t.name) }

// spaces are those that clients keep things in.
var spaces = []string{
	driver.SpaceLock, driver.SpaceRegister, driver.SpaceCounter, driver.SpaceLimit, driver.SpaceLatch, driver.SpaceBarrier,
	driver.SpaceGroup, driver.SpaceOnce, driver.SpaceResult, driver.SpaceJob, driver.SpaceRate, driver.SpaceRefused, driver.SpaceItem, driver.SpaceClaim,
	driver.SpaceTurn, driver.SpaceInbox, driver.SpaceDoubleBarrier, driver.SpaceRound, driver.SpacePartition, driver.SpaceShard,
	"tail", "dedup", "void", "nobody-knows-this",
}

// wild is something that no client has written. What workers would rightly take for a member, say, or
// for a request, is not among it.
func (r *rubbish) wild() []byte {
	const depth, long = 9000, 200 << 10
	text := oneOf(r.rand,
		"", "null", "[]", "{}", `""`, "-1", "1e999", `{"kind":7}`, `{"kind":"mutex","since":"yesterday"}`, "caf\xe9", "\x00\xff\xfe",
		`{"id":"x","by":{},"at":"2026-01-01T00:00:00+24:00","value":{"left":-5,"total":1e300}}`,
		`{"write":"x","by":{"program":"caf`+"\xe9"+`"},"at":"2026-01-01T00:00:00+24:00","value":1}`,
		`{"write":"x","by":{},"at":"9999-12-31T23:59:59-01:00","attempts":-7,"priority":9223372036854775807}`,
		`{"id":"x","by":{},"at":"2026-01-01T00:00:00Z","value":`+strings.Repeat("[", depth)+strings.Repeat("]", depth)+`}`,
		`{"id":"x","by":{},"at":"2026-01-01T00:00:00Z","value":"`+strings.Repeat("é", long/2)+`"}`,
		`{"kind":"group","since":"2026-01-01T00:00:00Z","published":`+strings.Repeat(`{"a":`, depth)+"1"+strings.Repeat("}", depth)+`}`,
	)
	return []byte(text)
}

var numbers = regexp.MustCompile(`-?[0-9]+`)

// spoiled is something that a client has written, and that was damaged since.
func (r *rubbish) spoiled() []byte {
	value := bytes.Clone(oneOf(r.rand, r.known...))
	if len(value) == 0 {
		return value
	}
	at := r.rand.IntN(len(value))
	switch r.rand.IntN(5) {
	case 0:
		return value[:at]
	case 1:
		value[at] ^= byte(1 + r.rand.IntN(255))
		return value
	case 2:
		return bytes.ReplaceAll(value, []byte(`Z"`), []byte(`+24:00"`))
	case 3:
		return append(value[:at:at], value...)
	}
	return numbers.ReplaceAllFunc(value, func(n []byte) []byte {
		return []byte(oneOf(r.rand, string(n), "-1", "2000000000", "9223372036854775807", "1e300", "[]"))
	})
}
