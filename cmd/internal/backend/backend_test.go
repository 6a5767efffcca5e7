package backend

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// An unparsable URL is hidden entirely, because any part of it may belong to a password that contains "/", "?" or "%".
func TestNameOmitsCredentials(t *testing.T) {
	t.Parallel()
	for url, want := range map[string]string{
		"etcd://h:1,i:2/root?user=u&password-file=f": "etcd://h:1,i:2/root",
		"etcd://u:secret@h/root":                     "etcd://h/root",
		"zk://[::1]:1,[::2]:2":                       "zk://[::1]:1,[::2]:2",
		"postgres://u:secret%@h/db":                  "postgres://h/db",
		"postgres://u:a:b@c@h:5/db?sslmode=disable":  "postgres://h:5/db",
		"postgres://u:secret/x@h/db":                 "postgres://...",
		"postgres://u:secret?x@h/db":                 "postgres://...",
		"etcd://u:secret@h:1,i:2":                    "etcd://h:1,i:2",
		"etcd://u:secret@h:1,i":                      "etcd://h:1,i",
		"k8s://team?ttl=9s&kubeconfig=/a&context=eu": "k8s://team?context=eu",
	} {
		require.Equal(t, want, Backend{url: url}.Name())
	}
	eu, _ := Parse("k8s://team?context=eu")
	us, _ := Parse("k8s://team?context=us")
	require.False(t, eu.SameAs(us))
}

func TestCutAlias(t *testing.T) {
	t.Parallel()
	for text, want := range map[string][2]string{
		"etcd://h":                {"", "etcd://h"},
		"prod=etcd://h":           {"prod", "etcd://h"},
		"eu-1.prod_b=zk://h?a=b":  {"eu-1.prod_b", "zk://h?a=b"},
		"etcd://h?ttl=4s":         {"", "etcd://h?ttl=4s"},
		"sqlite:a=b.db":           {"", "sqlite:a=b.db"},
		"prod=postgres://u:a=b@h": {"prod", "postgres://u:a=b@h"},
	} {
		name, url, err := cutAlias(text)
		require.NoError(t, err)
		require.Equal(t, want, [2]string{name, url})
	}
	for _, text := range []string{"=etcd://h", "s3 cret=etcd://h", "ä=etcd://h", strings.Repeat("s3cret", 11) + "=etcd://h"} {
		_, _, err := cutAlias(text)
		require.ErrorContains(t, err, "1 to 64 letters")
		require.NotContains(t, err.Error(), "cret")
	}
}

func TestRequireNamesFirstMissingFeature(t *testing.T) {
	t.Parallel()
	redlock, _ := Parse("redlock://h")
	require.NoError(t, redlock.Require(NoFeatures))
	require.ErrorContains(t, redlock.Require(MultiLocks|SharedLocks), "Redlock does not support shared locks: --shared requires etcd, ZooKeeper")
	for feature := Feature(1); feature < allFeatures; feature <<= 1 {
		require.NotContains(t, redlock.Require(feature).Error(), "%!", "the message of feature %b is malformed", feature)
	}
}
