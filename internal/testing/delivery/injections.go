package delivery

import (
	"errors"
	"fmt"
	"sync"
)

// injections counts the runs whose fault fired, so that the suite cannot pass without testing anything. It is safe for
// concurrent use.
type injections struct {
	mu           sync.Mutex
	runs, missed int
	fired        map[scenarioFault]bool
}

type scenarioFault struct {
	scenario string
	fault    Fault
}

func (in *injections) record(scenario string, fault Fault, fired bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.fired == nil {
		in.fired = map[scenarioFault]bool{}
	}
	key := scenarioFault{scenario, fault}
	in.fired[key] = in.fired[key] || fired
	in.runs++
	if !fired {
		in.missed++
	}
}

// check returns an error if more faults were missed than the timing of renewals and polls can explain.
func (in *injections) check() (err error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if 2*in.missed > in.runs {
		err = fmt.Errorf("the fault was not injected in %d of %d runs", in.missed, in.runs)
	}
	for key, fired := range in.fired {
		if !fired {
			err = errors.Join(err, fmt.Errorf("the fault %q was never injected into the scenario %q", key.fault, key.scenario))
		}
	}
	return err
}
