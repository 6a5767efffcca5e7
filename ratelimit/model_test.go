package ratelimit

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A model is a discrete-event simulation of one register and the processes that update it over links with random
// delays. It exercises only the record's arithmetic, and no process can read the true time.
type model struct {
	t        testing.TB
	rnd      *rand.Rand
	now      int64
	events   []event
	version  int
	value    *record
	config   Config
	spent    []spending
	procs    int
	maxDelay int64 // the maximum one-way delay
	cycle    int64 // the interval between rushes
}

type event struct {
	at int64
	do func()
}

type spending struct{ at, n int64 }

func (m *model) after(d int64, do func()) { m.events = append(m.events, event{m.now + d, do}) }

func (m *model) run(until int64) {
	for len(m.events) > 0 {
		i := 0
		for j := range m.events {
			if m.events[j].at < m.events[i].at {
				i = j
			}
		}
		e := m.events[i]
		m.events = slices.Delete(m.events, i, i+1)
		if e.at > until {
			return
		}
		m.now = e.at
		e.do()
	}
}

func (m *model) delay() int64 { return m.rnd.Int64N(m.maxDelay + 1) }

// A modelProcess is a simulated process. Its clock has a constant offset.
type modelProcess struct {
	model       *model
	id          string
	skew        int64
	clock       clock
	known       *record
	version     int
	seq         uint64
	unspent     int64
	expiresAt   int64 // when its tokens expire, on its own clock
	spentAt     int64
	crashed     bool
	partitioned bool
	greed       float64
}

func (m *model) join() {
	m.procs++
	p := &modelProcess{model: m, id: fmt.Sprint(m.procs), skew: m.rnd.Int64N(1e12), greed: m.rnd.Float64(), clock: clock{sent: unknown}}
	m.after(m.delay(), p.read)
	m.after(1, p.step)
}

func (p *modelProcess) local() int64 { return p.model.now + p.skew }

// rush reports whether all processes are currently spending as much as they can.
func (m *model) rush() bool { return m.now%m.cycle < m.cycle/4 }

// step spends tokens and schedules the next step. The process spends everything during a rush. Otherwise it spends
// occasionally, and often just before its tokens expire.
func (p *modelProcess) step() {
	m := p.model
	if p.crashed {
		return
	}
	left := p.expiresAt - p.local()
	if p.unspent > 0 && left > 0 {
		n := int64(0)
		switch x := m.rnd.Float64(); {
		case m.rush(), left == 1, x < p.greed/10:
			n = p.unspent
		case x < 0.2:
			n = m.rnd.Int64N(p.unspent + 1)
		}
		if n > 0 {
			p.unspent -= n
			p.spentAt = p.local()
			m.spent = append(m.spent, spending{m.now, n})
		}
	}
	wait := m.rnd.Int64N(int64(20 * time.Millisecond))
	if m.rush() {
		wait = m.rnd.Int64N(int64(time.Millisecond))
	}
	switch x := m.rnd.IntN(3000); {
	case x == 0: // crash, and start a replacement
		p.crashed = true
		m.join()
		return
	case x == 1 && !p.partitioned: // get partitioned, and spend the lease at the last moment
		p.partitioned = true
		m.join()
	case x < 10:
		wait = m.rnd.Int64N(int64(3 * time.Second)) // pause
	}
	if p.partitioned {
		if left <= 1 {
			return
		}
		wait = left - 1
	}
	m.after(wait, p.step)
}

// read fetches the record, and then writes.
func (p *modelProcess) read() {
	m := p.model
	m.after(m.delay(), func() {
		value, version := m.value.clone(), m.version
		m.after(m.delay(), func() {
			if p.crashed || p.partitioned {
				return
			}
			p.known, p.version = value, version
			p.clock.observe(value, p.local())
			m.after(m.rnd.Int64N(int64(time.Millisecond)), p.write)
		})
	})
}

// write applies a random update with compare-and-swap, and then reads again.
func (p *modelProcess) write() {
	m := p.model
	if p.crashed || p.partitioned {
		return
	}
	moment := p.local()
	if moment >= p.expiresAt {
		p.unspent = 0
	}
	next := p.known.clone()
	p.seq++
	u := update{
		id: p.id, seq: p.seq, unspent: p.unspent, spentAt: min(p.spentAt, moment), need: m.rnd.Int64N(1 + m.rnd.Int64N(m.config.capacity())),
		demand: m.rnd.Int64N(int64(3*m.config.Rate.perSecond()) + 1), lease: m.rnd.Int64N(m.config.capacity()),
	}
	u.queued = u.need
	switch m.rnd.IntN(20) {
	case 0: // release the lease
		u = update{id: u.id, seq: u.seq, returned: p.unspent, spentAt: u.spentAt}
		p.unspent = 0
	case 1:
		u.returned = m.rnd.Int64N(p.unspent + 1)
		p.unspent -= u.returned
		u.unspent -= u.returned
	}
	g := next.apply(u, &p.clock, moment)
	version := p.version
	lostReply := m.rnd.IntN(50) == 0
	m.after(m.delay(), func() {
		ok := m.version == version
		if ok {
			m.version++
			m.value = next.clone()
		}
		m.after(m.delay(), func() {
			if p.crashed || p.partitioned {
				return
			}
			pause := m.rnd.Int64N(int64(m.config.period()))
			if m.rush() {
				pause = m.rnd.Int64N(int64(5 * time.Millisecond))
			}
			switch {
			case !ok, lostReply: // the tokens are never spent
				m.after(pause/8, p.read)
				return
			case g.lost:
				p.unspent = 0
			}
			p.clock.wrote(next, moment, p.local())
			p.unspent += g.tokens
			p.expiresAt = moment + int64(next.leaseTTL())*19/20
			m.after(pause, p.read)
		})
	})
}

// overshoot returns how far the spent tokens exceed the limit in the worst interval.
func overshoot(spent []spending, c Config) float64 {
	slices.SortStableFunc(spent, func(a, b spending) int { return cmp.Compare(a.at, b.at) })
	if c.Policy == Window {
		worst, sum, first := int64(0), int64(0), 0
		for _, e := range spent {
			sum += e.n
			for spent[first].at <= e.at-int64(c.Rate.Per) {
				sum -= spent[first].n
				first++
			}
			worst = max(worst, sum)
		}
		return float64(worst - c.Rate.Tokens)
	}
	level, worst, last := 0.0, 0.0, int64(0)
	for _, e := range spent {
		level = max(level-float64(e.at-last)*float64(c.Rate.Tokens)/float64(c.Rate.Per), 0) + float64(e.n)
		worst, last = max(worst, level), e.at
	}
	return worst - float64(c.Burst)
}

// Processes join, hoard, spend, pause and crash at random. The upper bound must hold for every interval.
func TestModelKeepsUpperBound(t *testing.T) {
	seeds := 300
	if testing.Short() {
		seeds = 30
	}
	for _, policy := range []Policy{Bucket, Window} {
		t.Run(string(policy), func(t *testing.T) {
			t.Parallel()
			var used float64 // the sum, over all seeds, of the fraction of the limit that was spent
			for range seeds {
				seed := rand.Uint64()
				rnd := rand.New(rand.NewPCG(seed, 1))
				c := Config{Rate: Rate{1 + rnd.Int64N(3000), minPer + time.Duration(rnd.Int64N(int64(2*time.Second)))}, Policy: policy}
				if policy == Bucket {
					c.Burst = 1 + rnd.Int64N(int64(2*c.Rate.perSecond())+3)
				}
				if rnd.IntN(3) == 0 {
					c.Slack = rnd.Int64N(2000)
				}
				c, err := c.withDefaults()
				require.NoError(t, err)
				m := &model{t: t, rnd: rnd, config: c, value: newRecord(c, "a"), maxDelay: rnd.Int64N(int64(100 * time.Millisecond)),
					cycle: int64(time.Second) + rnd.Int64N(int64(5*time.Second))}
				m.value.Lag = 0
				for range 1 + rnd.IntN(6) {
					m.join()
				}
				m.run(int64(30 * time.Second))
				over := overshoot(m.spent, c)
				require.LessOrEqual(t, over, float64(c.Slack)+1e-6, "seed %d: %+v", seed, c)
				var spent float64
				for _, e := range m.spent {
					spent += float64(e.n)
				}
				used += spent / (float64(c.Limit()) + 30*c.Rate.perSecond())
			}
			t.Logf("spent %.1f %%, on average", 100*used/float64(seeds))
			require.Greater(t, used/float64(seeds), 0.1, "too few tokens were spent for the test to be meaningful")
		})
	}
}
