package backend

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/lockctl/lockctl/internal/txstore"
)

func TestFallbackFor(t *testing.T) {
	for state, row := range [][4]fallback{ // readLocks, writeLocks, readRecipes, useRecipes
		txstore.SchemaUnknown:    {redial, redial, noFallback, noFallback},
		txstore.SchemaCurrent:    {noFallback, noFallback, noFallback, noFallback},
		txstore.SchemaSlow:       {noFallback, noFallback, noFallback, noFallback},
		txstore.SchemaOutdated:   {noFallback, noFallback, noFallback, noFallback},
		txstore.SchemaMissing:    {leasesSilently, leasesSilently, emptyStandIn, noFallback},
		txstore.SchemaIncomplete: {noFallback, repair, noFallback, noFallback},
		txstore.SchemaDenied:     {leasesSilently, leasesSilently, noFallback, noFallback},
		txstore.SchemaInUse:      {leasesWithWarning, leasesWithWarning, noFallback, noFallback},
		txstore.SchemaInvalid:    {redial, leasesWithWarning, noFallback, noFallback},
	} {
		for n, want := range row {
			assert.Equal(t, want, fallbackFor(txstore.SchemaState(state), need(n)), "state %d, need %d", state, n)
		}
	}
}
