package backend

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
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

func (d *fakeDatabase) note(string) { d.log = append(d.log, "note") }

// open returns the log of a call of Open, followed by its result.
func (d *fakeDatabase) open(t *testing.T, o Options) string {
	c, err := d.backend().Open(t.Context(), o)
	result := "error"
	if err == nil {
		result = map[bool]string{true: "full", false: "basic"}[c.Backend.Supports(Recipes)]
		require.NoError(t, c.Client.Close())
	}
	return strings.Join(d.log, " ") + ": " + result
}

var (
	errAbsent = errors.Join(recipes.ErrInvalid, recipes.ErrNoStore)
	reader    = Options{NoCreate: true, AllowMissing: true}
)

func TestOpenChoosesClient(t *testing.T) {
	for err, read := range map[error]string{
		nil:       "existing: full",
		errAbsent: "existing leases note: basic",
		errors.Join(recipes.ErrUnavailable, recipes.ErrNoStore): "existing leases note: basic",
		errors.Join(recipes.ErrDenied, recipes.ErrNoStore):      "existing: error",
		errors.Join(errAbsent, txstore.ErrIncomplete):           "existing: error",
		recipes.ErrDenied:      "existing: error",
		recipes.ErrInvalid:     "existing: error",
		recipes.ErrUnavailable: "existing: error",
	} {
		open := func(o Options) string { return (&fakeDatabase{results: []error{err}}).open(t, o) }
		assert.Equal(t, read, open(reader), "%q", err)
		assert.Equal(t, map[bool]string{true: "create: full", false: "create: error"}[err == nil], open(Options{}), "%q", err)
		assert.Equal(t, "leases: basic", open(Options{LeasesOnly: true}), "%q", err)
	}
}

func TestKeepReadingDialsAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &fakeDatabase{results: []error{errAbsent, recipes.ErrUnavailable, errAbsent, nil}}
		c, err := d.backend().Open(t.Context(), reader)
		require.NoError(t, err)
		var full []bool
		require.NoError(t, c.KeepReading(t.Context(), func(ctx context.Context, c *Conn) error {
			full = append(full, c.Backend.Supports(Recipes))
			if len(full) == 1 {
				<-ctx.Done()
			}
			return ctx.Err()
		}))
		require.Equal(t, []bool{false, true}, full)
	})
}
