package recipes

import (
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// A capability without a gate would send requests before its tables exist.
func TestGateCoversEveryCapability(t *testing.T) {
	t.Parallel()
	source, err := os.ReadFile("client_gate.go")
	require.NoError(t, err)
	for _, drv := range []reflect.Type{reflect.TypeFor[storeDriver](), reflect.TypeFor[leaseDriver]()} {
		for field := range drv.Fields() {
			if field.Type.Kind() == reflect.Interface {
				assert.True(t, strings.Contains(string(source), "."+field.Name+" = gated"), "installGate must wrap %v.%s", drv, field.Name)
			}
		}
	}
}
