// Package scratch names the locks that "lockctl backends" and "lockctl doctor" use to measure latency.
//
// Some stores keep a released lock's fencing token forever. Scratch locks protect nothing, so the drivers for those
// stores remove their data when the client is closed.
package scratch

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/text/oneline"
)

// Shared is the name of the scratch lock that all processes try first.
const Shared = "lockctl-backends-latency-probe"

// removeTimeout limits the time that closing a client spends on scratch locks.
const removeTimeout = 5 * time.Second

// Unique returns the name of a new scratch lock.
func Unique() string { return Shared + "-" + rand.Text() }

// Is reports whether name is that of a scratch lock. Such a name has only letters, digits and hyphens.
func Is(name string) bool {
	suffix, ok := strings.CutPrefix(name, Shared)
	return ok && strings.Trim(suffix, "-ABCDEFGHIJKLMNOPQRSTUVWXYZ234567") == ""
}

// Names is the set of scratch locks that a driver has acquired. The zero value is empty. It is safe for concurrent use.
type Names struct{ set sync.Map }

// Add adds name to the set if it is that of a scratch lock.
func (n *Names) Add(name string) {
	if Is(name) {
		n.set.Store(name, nil)
	}
}

// Remove empties the set, and calls remove for each name.
func (n *Names) Remove(remove func(ctx context.Context, name string) error) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), removeTimeout)
	defer cancel()
	for name := range n.set.Range {
		n.set.Delete(name)
		if failed := remove(ctx, name.(string)); failed != nil {
			err = oneline.Join(err, fmt.Errorf("the released lock %q remains in the store: %w", name, failed))
		}
	}
	return err
}
