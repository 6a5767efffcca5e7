package checkup

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// only returns the single finding that check adds.
func only(t *testing.T, check func(r *Report)) Finding {
	t.Helper()
	r := New(Options{})
	r.Start("test", 0)
	check(r)
	require.Len(t, r.Findings(), 1)
	return r.Findings()[0]
}

func TestVersions(t *testing.T) {
	for _, c := range []struct {
		product, version string
		want             Severity
	}{
		{"etcd", "3.3.27", Warning}, {"etcd", "3.4.21", Warning}, {"etcd", "3.4.41", Warning}, {"etcd", "3.4.42", OK}, {"etcd", "3.5.0-rc.1", Warning},
		{"etcd", "3.5.5", Warning}, {"etcd", "3.5.27", Warning}, {"etcd", "3.5.28", OK}, {"etcd", "3.6.8", Warning},
		{"etcd", "3.6.9", OK}, {"etcd", "3.10.0", OK},
		{"ZooKeeper", "3.9.3-c26634f, built on 2024", Warning}, {"ZooKeeper", "3.9.4-7246445", OK},
		{"PgBouncer", "1.19.1", Warning}, {"PgBouncer", "1.20.0", OK},
		{"PostgreSQL", "11.22 (Debian)", Warning}, {"PostgreSQL", "18beta1", OK},
		{"MariaDB", "10.6.1-MariaDB", Warning}, {"Kubernetes", "v1.30.2-eks-1", OK},
		{"Redis", "", Unknown}, {"Redis", "unstable", Unknown},
	} {
		f := only(t, func(r *Report) { r.CheckVersion(Version, c.product, c.version) })
		require.Equal(t, c.want, f.Severity, "%s %s", c.product, c.version)
	}
}

// TestSlowReplyIsNotSkew checks that a server whose reply took long is not blamed for a wrong clock.
func TestSlowReplyIsNotSkew(t *testing.T) {
	now := time.Now()
	for offset, want := range map[time.Duration]Severity{-time.Minute: OK, 0: OK, -time.Hour: Warning, time.Hour: Warning} {
		f := only(t, func(r *Report) {
			m := &Member{Scope: r.Scope}
			m.ObserveClock(now.Add(-time.Minute), now.Add(offset), 0)
			m.checkClock()
		})
		require.Equal(t, want, f.Severity, offset)
	}
}

func TestTightLimitIsNotHiddenBySmallerOne(t *testing.T) {
	f := only(t, func(r *Report) {
		r.CheckConnections(5, Limit{"role", 1, 10}, Limit{"server", 900, 1000}, Limit{"database", 1, -1})
	})
	require.Equal(t, Warning, f.Severity)
	require.Contains(t, f.Text, "900 of 1000")
}
