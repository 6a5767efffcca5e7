//go:build linux

package main

import (
	"context"
	"errors"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/cluster"
	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/internal/testing/wallclock"
)

// A nemesis has things go wrong, one or two at a time, and after each waits until
// everybody is served again. What it does is drawn from a seed; which member leads at
// that moment is not.
type nemesis struct {
	run    *run
	seed   uint64
	deck   [][]fault // what is to come; what is in one hand comes together
	faults []fault
	rand   *rand.Rand
	steps  int
	times  map[string]uint64 // how often each kind has come
	left   []string          // kinds that can't be had on this machine or service
}

// together is how often, of ten, two faults come together.
const together = 4

func newNemesis(r *run, seed uint64, only []string) *nemesis {
	n := &nemesis{run: r, seed: seed, rand: rand.New(rand.NewPCG(seed, 1)), times: map[string]uint64{}}
	for _, f := range faults() {
		if len(only) == 0 || slices.Contains(only, f.name) {
			n.faults = append(n.faults, f)
		}
	}
	if r.cluster.Disk < 0 {
		n.drop("disk-full")
	}
	if r.options.Engine != "etcd" {
		n.drop("compact")
	}
	if !wallclock.Supported() {
		n.drop("shift-clock")
	}
	return n
}

func faultNames() []string {
	var names []string
	for _, f := range faults() {
		names = append(names, f.name)
	}
	return names
}

func (n *nemesis) drop(name string) {
	if slices.ContainsFunc(n.faults, func(f fault) bool { return f.name == name }) {
		n.left = append(n.left, name)
	}
}

// draw takes what comes next: all kinds in a random order, some of them in pairs, then all
// again.
func (n *nemesis) draw() []fault {
	if len(n.deck) == 0 {
		n.deck = n.deal()
	}
	hand := n.deck[0]
	n.deck = n.deck[1:]
	return hand
}

// deal leaves out what can't be had only when all is dealt, so that a seed deals the same
// everywhere.
func (n *nemesis) deal() [][]fault {
	all := slices.Clone(n.faults)
	n.rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	var deck [][]fault
	for len(all) > 0 {
		size := 1
		if n.rand.IntN(10) < together {
			size = min(2, len(all))
		}
		hand := slices.DeleteFunc(slices.Clone(all[:size]), func(f fault) bool { return slices.Contains(n.left, f.name) })
		if len(hand) > 0 {
			deck = append(deck, hand)
		}
		all = all[size:]
	}
	return deck
}

// dice are those of a fault, which are the same whatever else comes.
func (n *nemesis) dice(f fault) *rand.Rand {
	n.times[f.name]++
	hash := fnv.New64a()
	_, _ = hash.Write([]byte(f.name)) // never fails
	return rand.New(rand.NewPCG(n.seed, hash.Sum64()+n.times[f.name]))
}

// all reports whether each kind was there.
func (n *nemesis) all() bool { return n.steps > 0 && len(n.deck) == 0 }

// step has one or two faults, and returns when everybody was served again.
func (n *nemesis) step(ctx context.Context) error {
	n.steps++
	var stages []*stage
	kinds := n.draw()
	r := n.run
	var length time.Duration
	for _, f := range kinds {
		s := &stage{cluster: r.cluster, crew: r.crew, log: r.log, ttl: r.options.TTL, rand: n.dice(f)}
		s.over, s.end = context.WithCancel(ctx)
		least := f.least(s.ttl)
		length = max(length, least+time.Duration(s.rand.Int64N(int64(least)/2)))
		next := time.Duration(s.rand.Int64N(int64(500 * time.Millisecond)))
		begin := history.Event{T: history.Now(), What: history.Begin, Name: f.name}
		if slices.Contains(ofClients, f.name) {
			begin.Kind = history.OfClients
		}
		var err error
		if begin.ID, err = f.begin(ctx, s); err != nil {
			begin.Err = err.Error()
			n.deck = append(n.deck, []fault{f}) // it is tried again
		}
		r.log.Add(begin)
		r.say("step %d: %s: %s", n.steps, f.name, strings.TrimSpace(begin.ID+" "+begin.Err))
		stages = append(stages, s)
		retry.Sleep(ctx, next)
	}
	retry.Sleep(ctx, length)
	for _, s := range stages {
		s.end()
	}
	r.cluster.Network.Heal() // what still acts, such as a restart of all, may need it
	for i, s := range stages {
		if err := s.heal(); err != nil {
			r.log.note("cannot undo fault %s: %v", kinds[i].name, err)
		}
	}
	for i, s := range stages {
		s.acting.Wait()
		r.log.Add(history.Event{What: history.End, Name: kinds[i].name})
	}
	return n.recover(ctx)
}

// recover undoes everything, and waits until each loop was granted something once most
// members serve.
func (n *nemesis) recover(ctx context.Context) error {
	r := n.run
	r.cluster.Network.Heal()
	var err error
	for i := range cluster.Size {
		err = errors.Join(err, r.cluster.Resume(i))
	}
	for i := range r.crew.workers {
		err = errors.Join(err, r.crew.resume(i), r.crew.start(i))
	}
	if err == nil {
		err = r.cluster.AwaitQuorum(ctx)
	}
	if err != nil {
		return err
	}
	healed := history.Now()
	r.log.Add(history.Event{T: healed, What: history.Healed})
	if err := r.awaitService(ctx, healed); err != nil {
		return err
	}
	if _, err = r.renew(ctx); err != nil { // the next fault is for a cluster that is whole
		return err
	}
	return r.cluster.Tidy(ctx)
}
