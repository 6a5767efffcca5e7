package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/chaos/internal/worker"
)

const workers = 4

// skewedWorker is the only worker whose clock can be wrong.
const skewedWorker = 2

// Cycle is the number of consecutive seeds that together run every profile, and every workload on both kinds of backend.
const Cycle = 2 * workloadGroups

// workloadGroups is the number of parts into which the chaos tests' default workloads are split. Each has its own names, so
// running all of them at once would mostly cost time.
const workloadGroups = 4

// combinedNames are the locks on which all features meet. Operators break all but the last, where no break can hide a stuck
// entry.
var combinedNames = []string{history.FrozenPrefix + "a", history.FrozenPrefix + "b", history.FrozenPrefix + "c"}

// A Scenario is the configuration of one run.
type Scenario struct {
	seed        uint64
	store       store
	hints       bool // the database sends notifications
	watchInbox  bool // see txstore.Backend
	batches     bool // the database is a txstore.Combiner
	skewsClient bool // faults step the clock of skewedWorker, and not the server's
	ttl         time.Duration
	breakGrace  time.Duration
	latency     time.Duration // the longest one-way delay of a healthy link
	long        int           // see worker.Config
	combined    []worker.Loop // the workloads on combinedNames
	others      []worker.Loop

	mutate      func(*database) // plants a bug, to test the checks; may be nil
	onlyCallers bool            // skips the phases without callers of the lock API
}

// NewScenario returns the scenario of a seed.
func NewScenario(seed uint64) Scenario {
	r := rand.New(rand.NewPCG(seed, 0))
	s := Scenario{
		seed: seed, store: storeOf(seed), hints: pick(r, true, true, false), watchInbox: pick(r, true, false),
		ttl: pick(r, 2*time.Second, 3*time.Second, 5*time.Second), breakGrace: pick(r, 100*time.Millisecond, 400*time.Millisecond, 2*time.Second),
		latency: pick(r, time.Millisecond, 5*time.Millisecond, 15*time.Millisecond), long: pick(r, 4, 15, 60),
		combined: []worker.Loop{{Kind: history.Freezer, Name: history.FrozenPrefix}},
		others:   workloadGroup(int(seed / 2 % workloadGroups)),
	}
	pauses := []time.Duration{50 * time.Millisecond, 500 * time.Millisecond, 3 * time.Second} // TryLock and Retain need a lock that is often free
	for i, p := range r.Perm(len(pauses)) {
		s.combined = append(s.combined, worker.Loop{
			Kind: history.Combined, Name: combinedNames[i], Partner: combinedNames[(i+1)%len(combinedNames)], Times: 2, Seed: r.Uint64(),
			Pause: pauses[p], Retain: pauses[p], Linger: 3 * s.maxTTL(), Leases: s.store == txStore && pick(r, true, true, false),
		})
	}
	for _, name := range combinedNames[:len(combinedNames)-1] {
		s.combined = append(s.combined, worker.Loop{Kind: history.Operator, Name: name, Redial: pick(r, true, true, true, false), Pause: pick(r, 5*time.Second, 15*time.Second)})
	}
	if s.store == etcd || s.store == zooKeeper { // only they have batches
		s.others = append(s.others, worker.BatchLoop())
	}
	s.batches = pick(r, true, true, false)
	s.skewsClient = (s.store == etcd || s.store == zooKeeper) && pick(r, true, false)
	return s
}

// pipelines returns the combined locks as workloads of mostly detached holds.
func (s Scenario) pipelines() (loops []worker.Loop) {
	for _, l := range s.combined {
		l.Pipelines = true
		if l.Kind == history.Combined {
			loops = append(loops, l)
		}
	}
	return loops
}

// workloadGroup returns one part of the default workloads, without the freezer and the batches. Workloads with the same name stay together.
func workloadGroup(group int) (loops []worker.Loop) {
	var names []string
	for _, l := range worker.DefaultLoops() {
		if !slices.Contains(names, l.Name) {
			names = append(names, l.Name)
		}
		if l.Kind != history.Freezer && l.Kind != history.Batch && slices.Index(names, l.Name)%workloadGroups == group {
			loops = append(loops, l)
		}
	}
	return loops
}

// maxTTL returns the upper limit of adaptive TTLs.
func (s Scenario) maxTTL() time.Duration { return 2 * s.ttl }

func (s Scenario) String() string {
	store := string(s.store)
	if s.store == txStore {
		store += fmt.Sprintf(", notifications %t, inbox watch %t, combined requests %t", s.hints, s.watchInbox, s.batches)
	}
	if s.skewsClient {
		store += fmt.Sprintf(", wrong clock in w%d", skewedWorker+1)
	}
	return fmt.Sprintf("seed %d (%s, TTL %v to %v, break grace %v, latency up to %v)", s.seed, store, s.ttl, s.maxTTL(), s.breakGrace, s.latency)
}

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// upTo returns a random positive duration of at most d.
func upTo(r *rand.Rand, d time.Duration) time.Duration { return 1 + time.Duration(r.Int64N(int64(d))) }
