package zk

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes/driver"
)

func TestUnconfirmedSessionReportsLag(t *testing.T) {
	z := &zkSession{ttl: DefaultDialTTL}
	require.ErrorIs(t, z.checkCurrent(), driver.ErrLagging)
	z.syncs.begin()()
	require.NoError(t, z.checkCurrent())
}
