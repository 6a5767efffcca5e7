package access

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMayAny(t *testing.T) {
	t.Parallel()
	r := Rights{rules: []Rule{{Clusters: []string{"prod"}, Names: []string{"pay/", "mail-*", "ops/deploy"}, May: []Verb{Ask}}}}
	for prefix, want := range map[string]bool{
		"": true, "p": true, "pay/": true, "pay/eu/": true, "mail": true, "mail-out": true, "ops/": true, "ops/deploy": true,
		"hr/": false, "payroll": false, "ops/deploy/": false, "mail/": false,
	} {
		require.Equal(t, want, r.MayAny(See, "prod", prefix), prefix)
		require.False(t, r.MayAny(See, "staging", prefix), prefix)
		require.False(t, r.MayAny(Break, "prod", prefix), prefix)
	}
}
