package sim

import (
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// If a wrapper hides an optional interface, package recipes silently takes another path.
func TestLinksKeepTheInterfacesForDetachedHolds(t *testing.T) {
	t.Parallel()
	store, err := memory.NewStore(memory.NewServer(), nil)
	require.NoError(t, err)
	session, err := store.Connect(t.Context())
	require.NoError(t, err)
	require.NoError(t, session.Close(t.Context()))
	for _, optional := range []reflect.Type{
		reflect.TypeFor[driver.Detacher](), reflect.TypeFor[driver.DetachableEnterer](),
		reflect.TypeFor[driver.EntryDetacher](), reflect.TypeFor[driver.Reaper](),
	} {
		require.Equal(t, reflect.TypeOf(store).Implements(optional), reflect.TypeFor[linkedStore]().Implements(optional), optional.Name())
		require.Equal(t, reflect.TypeOf(session).Implements(optional), reflect.TypeFor[*linkedSession]().Implements(optional), optional.Name())
	}
}
