package backend

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLocationQuery(t *testing.T) {
	t.Parallel()
	for url, want := range map[string]string{
		"k8s://ns?kubeconfig=f&context=eu":            "?context=eu",
		"postgres:///app?host=/run/pg&password=x":     "",
		"postgres:///app?socket=/run/pg&password=x":   "?socket=/run/pg",
		"mysql:///app?unixSocket=/run/my.sock":        "?socket=/run/my.sock",
		"redis:///?db=2&password=x&socket=/run/redis": "?socket=/run/redis&db=2",
		"etcd://a/root?ttl=5s":                        "",
	} {
		require.Equal(t, want, locationQuery(url), url)
	}
}

func TestHasPassword(t *testing.T) {
	t.Parallel()
	for url, want := range map[string]bool{
		"jdbc:mysql://h/db?user=u&password=x":         true,
		"jdbc:postgresql://u:x@h/db":                  true,
		"unix:///run/redis.sock?Password=x":           true,
		"jdbc:mysql://h/db?user=u&password=":          false,
		"mysql://u@h/db?allowCleartextPasswords=true": false,
		"postgres://u@h/db?password=x":                true,
	} {
		require.Equal(t, want, HasPassword(url), url)
	}
}
