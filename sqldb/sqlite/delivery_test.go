package sqlite

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/delivery"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/leasetest"
	"github.com/lockctl/lockctl/sqldb"
)

func TestDelivery(t *testing.T) {
	soak.Heavy(t)
	dir := t.TempDir()
	delivery.RunLeases(t, func(t testing.TB, o delivery.Options) leasetest.Client {
		options := &sqldb.Options{Lease: o.Lease()}
		source, err := newFileSource(filepath.Join(dir, o.Namespace+".db"), leaseProfile(), options)
		require.NoError(t, err)
		var leaser driver.Leaser = store{source}
		if o.Gate != nil {
			leaser = delivery.Leaser(o.Gate, leaser)
		}
		c, err := newClient(leaser, options)
		require.NoError(t, err)
		require.NoError(t, source.use(t.Context(), 0, true, func(*sqldb.Store, string) error { return nil })) // as Dial does
		return delivery.Fenced(c)
	})
}
