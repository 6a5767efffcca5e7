package backend

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

// Errors of a full client's dial, with the sentinels that the drivers' TestSchemaStates record.
var (
	errAbsent      = errors.Join(recipes.ErrInvalid, recipes.ErrNoStore)
	errNoFile      = errors.Join(recipes.ErrUnavailable, recipes.ErrNoStore)
	errHidden      = errors.Join(recipes.ErrDenied, recipes.ErrNoStore)
	errInUse       = errors.Join(recipes.ErrDenied, txstore.ErrInUse)
	errHiddenInUse = errors.Join(errHidden, txstore.ErrInUse)
	errUnsupported = errors.Join(errAbsent, txstore.ErrInUse)
	errIncomplete  = errors.Join(recipes.ErrInvalid, txstore.ErrIncomplete)
	errTimeout     = errors.Join(recipes.ErrUnavailable, context.DeadlineExceeded)
)

// A fakeDatabase logs the dials and notes of a backend.
type fakeDatabase struct {
	results []error // of the full client's dials; the last one repeats
	log     []string
}

// A fakeLeaseClient is a Client that is not a *recipes.Client.
type fakeLeaseClient struct{ Client }

func (fakeLeaseClient) Close() error { return nil }

func (d *fakeDatabase) backend() Backend {
	leases := func(context.Context, string, Options) (Client, error) {
		d.log = append(d.log, "leases")
		return fakeLeaseClient{}, nil
	}
	return Backend{warn: d.note, Store: Store{features: databaseFeatures, dial: leases, database: &database{dial: d.dial, missing: missingTables}}}
}

func (d *fakeDatabase) dial(_ context.Context, _ string, o Options) (Client, error) {
	d.log = append(d.log, map[bool]string{true: "existing", false: "create"}[o.NoCreate])
	err := d.results[0]
	if len(d.results) > 1 {
		d.results = d.results[1:]
	}
	if err != nil {
		return nil, err
	}
	return asClient(memory.Open(memory.NewServer(), nil))
}

func (d *fakeDatabase) note(message string) {
	for label, text := range map[string]string{
		"(no freezes)": "ignoring any freeze", "(only holders)": "only the holders", "(no eviction)": "can evict this waiter",
		"(empty)": "nothing to read", "(repaired)": "recreated the missing parts", "(not repaired)": "cannot repair",
	} {
		if strings.Contains(message, text) {
			message = label
		}
	}
	d.log = append(d.log, message)
}

// open returns the log of a call of Open, followed by its result.
func (d *fakeDatabase) open(t *testing.T, o Options) string {
	c, err := d.backend().Open(t.Context(), o)
	result := "error"
	if err == nil {
		result = map[bool]string{true: "full", false: "basic"}[c.Backend.Supports(Recipes)]
		if c.RecipesDenied {
			result += " denied"
		}
		if c.openFull != nil {
			result += " recheck"
		}
		require.NoError(t, c.Client.Close())
	}
	return strings.Join(d.log, " ") + ": " + result
}

var (
	lockReader   = Options{NoCreate: true, AllowMissing: true}
	lockWriter   = Options{Writes: true}
	recipeReader = Options{Require: Recipes, NoCreate: true, AllowMissing: true}
	recipeWriter = Options{Require: Recipes}
)

func TestOpenChoosesClient(t *testing.T) {
	const (
		refused = "existing: error"
		retried = "existing leases existing: error"
		empty   = "existing leases (empty): basic"
	)
	for _, test := range []struct {
		err                                  error
		lockReader, lockWriter, recipeReader string
	}{
		{nil, "existing: full", "existing: full", "existing: full"},
		{errAbsent, "existing leases: basic recheck", "existing leases: basic recheck", empty},
		{errNoFile, "existing leases: basic recheck", "existing leases: basic recheck", empty},
		{recipes.ErrDenied, "existing leases: basic denied", "existing leases: basic denied", refused},
		{errHidden, "existing leases: basic denied recheck", "existing leases: basic denied recheck", refused},
		{errInUse, "existing leases (only holders): basic denied", "existing leases (no freezes): basic denied", refused},
		{errHiddenInUse, "existing leases (only holders): basic denied recheck", "existing leases (no freezes): basic denied recheck", refused},
		{errUnsupported, "existing leases (only holders): basic recheck", "existing leases (no freezes): basic recheck", refused},
		{errIncomplete, refused, "existing create: error", refused},
		{recipes.ErrInvalid, retried, "existing leases (no freezes): basic", refused},
		{recipes.ErrUnavailable, retried, retried, refused},
		{errors.Join(recipes.ErrUnavailable, txstore.ErrInUse), retried, retried, refused}, // no session
		{errTimeout, refused, refused, refused},
		{os.ErrDeadlineExceeded, refused, refused, refused},
	} {
		open := func(o Options) string { return (&fakeDatabase{results: []error{test.err}}).open(t, o) }
		assert.Equal(t, test.lockReader, open(lockReader), "%q", test.err)
		assert.Equal(t, test.lockWriter, open(lockWriter), "%q", test.err)
		assert.Equal(t, test.recipeReader, open(recipeReader), "%q", test.err)
		assert.Equal(t, map[bool]string{true: "create: full", false: "create: error"}[test.err == nil], open(recipeWriter), "%q", test.err)
		assert.Equal(t, "leases: basic", open(Options{LeasesOnly: true}), "%q", test.err)
	}
}

func TestOpenWhenTheStateChanges(t *testing.T) {
	evictable := Options{Writes: true, PreferQueue: true}
	for _, test := range []struct {
		o       Options
		results []error
		want    string
	}{
		{lockWriter, []error{recipes.ErrUnavailable, nil}, "existing leases existing: full"},
		{lockWriter, []error{recipes.ErrUnavailable, errAbsent}, "existing leases existing: basic recheck"},
		{lockWriter, []error{recipes.ErrUnavailable, errInUse}, "existing leases existing (no freezes): basic denied"},
		{lockWriter, []error{recipes.ErrUnavailable, errIncomplete}, "existing leases existing create: error"},
		{lockWriter, []error{recipes.ErrUnavailable, errTimeout}, "existing leases existing: error"},
		{lockWriter, []error{errIncomplete, nil}, "existing create (repaired): full"},
		{lockWriter, []error{errIncomplete, errHidden}, "existing create (not repaired): error"},
		{evictable, []error{nil}, "existing: full"},
		{evictable, []error{errAbsent, nil}, "existing leases create: full"},
		{evictable, []error{errAbsent, errHidden}, "existing leases create (no eviction): basic recheck"},
		{Options{Flags: Elections, Writes: true}, []error{errAbsent}, "existing leases: basic recheck"},
		{Options{Flags: Semaphores, Writes: true}, []error{errAbsent}, "create: error"},
	} {
		assert.Equal(t, test.want, (&fakeDatabase{results: test.results}).open(t, test.o), "%q", test.results)
	}
}

func TestReopenWarnsIfAFreezeMayBeHidden(t *testing.T) {
	for err, warns := range map[error]bool{
		nil: false, errAbsent: false, errHidden: false, recipes.ErrDenied: false,
		errors.Join(errAbsent, txstore.ErrIncomplete): false, // only a session needs the missing part
		errInUse: true, errUnsupported: true, errIncomplete: true, recipes.ErrInvalid: true, errTimeout: true,
	} {
		d := &fakeDatabase{results: []error{errAbsent, err}}
		c, openErr := d.backend().Open(t.Context(), lockWriter)
		require.NoError(t, openErr)
		c.noTablesAt = time.Now().Add(-noTablesValidity)
		require.Nil(t, c.ReopenIfFrozen(t.Context(), "job"))
		assert.Equal(t, warns, strings.Contains(fmt.Sprint(d.log), "(no freezes)"), "%q", err)
	}
}
