package cli

import (
	"testing"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/help"
)

func TestEveryFlagUsesTheSharedParsers(t *testing.T) {
	t.Parallel()
	samples := map[string]struct{ typed, want string }{
		"duration": {"1d 30min", "24h30m0s"},
		"ttl":      {"5 sec .. 60s", "5s..1m"},
		"int":      {"010", "10"},
		"int64":    {" 010", "10"},
		"intSlice": {"065, 75", "65 75"},
		"build":    {" 010", "10"},
		"bool":     {"yes", "true"},
	}
	checked := 0
	help.EachFlag(newRootCommand(&cmdutil.Env{}, nil), func(flag *pflag.Flag) {
		sample, ok := samples[flag.Value.Type()]
		if !ok {
			require.Contains(t, []string{"string", "stringArray", "KIND", "CHECKS", "USES"}, flag.Value.Type(), "add the type of --%s to canonicalForms", flag.Name)
			return
		}
		require.NoError(t, flag.Value.Set(sample.typed), flag.Name)
		require.Equal(t, sample.want, flag.Value.String(), flag.Name)
		require.Error(t, flag.Value.Set("1,000"), flag.Name)
		checked++
	})
	require.Greater(t, checked, 50)
}
