package serve

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestParseProxies(t *testing.T) {
	t.Parallel()
	const wide = "covers more of the loopback interface"
	for _, test := range []struct{ text, networks, warning string }{
		{"127.0.0.1", "[127.0.0.1/32]", ""},
		{"127.0.0.1,::1", "[127.0.0.1/32 ::1/128]", ""},
		{" 127.0.0.6, ::6 ", "[127.0.0.6/32 ::6/128]", ""},
		{"10.0.0.0/8,fd00::/8,", "[10.0.0.0/8 fd00::/8]", ""},
		{"::ffff:10.0.0.7", "[10.0.0.7/32]", ""},
		{"127.0.0.0/8", "[127.0.0.0/8]", wide},
		{"127.0.0.6/29", "[127.0.0.0/29]", wide},
		{"::ffff:127.0.0.0/104", "[127.0.0.0/8]", wide},
		{"::/125", "[::/125]", wide},
		{"0.0.0.0/1", "[0.0.0.0/1]", wide},
		{"127.0.0.6,::1", "[127.0.0.6/32 ::1/128]", "lists localhost as well as Istio's sidecar"},
		{"0.0.0.0/0", "[0.0.0.0/0]", "trusts every client"},
		{"0.0.0.0", "[0.0.0.0/32]", "matches no connection"},
		{"10.0.0.7/8", "[10.0.0.0/8]", "trusts the whole network 10.0.0.0/8; to trust only that address, write 10.0.0.7"},
	} {
		networks, warnings, err := parseProxies([]string{test.text})
		require.NoError(t, err, test.text)
		require.Equal(t, test.networks, fmt.Sprint(networks), test.text)
		if test.warning == "" {
			require.Empty(t, warnings, test.text)
			continue
		}
		require.Len(t, warnings, 1, test.text)
		require.Contains(t, warnings[0], test.warning)
	}
	for _, text := range []string{"", ",", "10.0.0.7 10.0.0.8", "10.0.0.7,proxy", "10.0.0.7:80", "010.0.0.7"} {
		_, _, err := parseProxies([]string{text})
		require.ErrorContains(t, err, "--trust-proxy", text)
	}
}

func TestListItemsJoinsRepeatedFlags(t *testing.T) {
	t.Parallel()
	hosts, err := listItems("--allow-host", []string{"a.test, b.test:8443", "c.test"})
	require.NoError(t, err)
	require.Equal(t, []string{"a.test", "b.test:8443", "c.test"}, hosts)
}
