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
	"github.com/lockctl/lockctl/recipes/driver"
)

// writeMalformed simulates another program that writes malformed data. It writes to its own objects of every kind, and
// to the workers' objects wherever that doesn't block the workers or overwrite their data.
func writeMalformed(ctx context.Context, in *injection) (string, error) {
	foreign, err := in.cluster.Admin().NewForeignWriter(ctx)
	if err != nil {
		return "", err
	}
	in.onHeal(func() error {
		in.background.Wait()
		return foreign.Close(ctx)
	})
	samples, err := foreign.Values(ctx, dataRoot)
	if err != nil {
		return "", err
	}
	g := &malformedGenerator{rand: in.rand, samples: samples}
	in.repeat(5*time.Millisecond, 20*time.Millisecond, func() {
		for range 5 {
			queue, form, value := g.next(in)
			_ = foreign.Write(ctx, dataRoot, queue, form, value) // a concurrent fault may make it fail
		}
	})
	return fmt.Sprintf("malformed data, including corrupted copies of %d stored values", len(samples)), nil
}

// A malformedGenerator produces data that a buggy or unrelated program might write.
type malformedGenerator struct {
	rand    *rand.Rand
	samples [][]byte // values that real clients have written
	count   int
}

// A target is a destination for malformed data that doesn't interfere with the workers.
type target struct {
	space, name string
	form        cluster.Form
}

// next returns the destination, form and value of the next write.
func (g *malformedGenerator) next(in *injection) (queue driver.Queue, form cluster.Form, value []byte) {
	g.count++
	name := fmt.Sprintf("rubbish-%d", g.count%2000)
	dest := target{oneOf(g.rand, spaces...), oneOf(g.rand, name, name+driver.PartSeparator+"7"), cluster.Form(g.rand.IntN(3))}
	switch g.rand.IntN(4) {
	case 0: // clients ignore unrecognized keys, so these are safe even in the workers' objects
		dest.form = cluster.Unrecognized
		dest.name = oneOf(g.rand, "hot", "work", "team", "lead", "visits")
	case 1:
		inUse := []target{
			{driver.SpaceItem, "work" + driver.PartSeparator + name, cluster.Value},
			{driver.SpaceGroup, "team", cluster.Entry},
			{driver.SpacePartition, "shards", cluster.Entry},
			{driver.SpaceInbox, in.log.session(in.pool.proc(in.randomWorker())), cluster.Entry},
		}
		t := oneOf(g.rand, inUse...)
		if t.name != "" {
			return t.queue(), t.form, g.invalidValue()
		}
	}
	if g.rand.IntN(2) == 0 && len(g.samples) > 0 {
		return dest.queue(), dest.form, g.corruptedValue()
	}
	return dest.queue(), dest.form, g.invalidValue()
}

func (t target) queue() driver.Queue { return driver.Queue{Space: t.space, Name: t.name} }

// spaces lists the key spaces that clients use, and one that they don't.
var spaces = []string{
	driver.SpaceLock, driver.SpaceRegister, driver.SpaceCounter, driver.SpaceLimit, driver.SpaceLatch, driver.SpaceBarrier,
	driver.SpaceGroup, driver.SpaceOnce, driver.SpaceResult, driver.SpaceJob, driver.SpaceRate, driver.SpaceRefused, driver.SpaceItem, driver.SpaceClaim,
	driver.SpaceTurn, driver.SpaceInbox, driver.SpaceDoubleBarrier, driver.SpaceRound, driver.SpacePartition, driver.SpaceShard,
	driver.SpaceWait, driver.SpaceFreeze, driver.SpaceHoldTime, driver.SpaceJobControl, driver.SpaceBuild, driver.SpaceCanceled,
	"tail", "dedup", "void", "nobody-knows-this",
}

// invalidValue returns a value that no client would write. It never returns one that a worker would be right to accept,
// for example as a group member or a release request.
func (g *malformedGenerator) invalidValue() []byte {
	const depth, long = 9000, 200 << 10
	text := oneOf(g.rand,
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

// corruptedValue returns a damaged copy of a value that a client has written.
func (g *malformedGenerator) corruptedValue() []byte {
	value := bytes.Clone(oneOf(g.rand, g.samples...))
	if len(value) == 0 {
		return value
	}
	at := g.rand.IntN(len(value))
	switch g.rand.IntN(5) {
	case 0:
		return value[:at]
	case 1:
		value[at] ^= byte(1 + g.rand.IntN(255))
		return value
	case 2:
		return bytes.ReplaceAll(value, []byte(`Z"`), []byte(`+24:00"`))
	case 3:
		return append(value[:at:at], value...)
	}
	return numbers.ReplaceAllFunc(value, func(n []byte) []byte {
		return []byte(oneOf(g.rand, string(n), "-1", "2000000000", "9223372036854775807", "1e300", "[]"))
	})
}
