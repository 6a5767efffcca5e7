package sqldb_test

import (
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
)

// FuzzParseURL checks that a parsed URL survives a round trip, and that any error is a short ErrInvalid.
func FuzzParseURL(f *testing.F) {
	f.Add("postgres://ann:secret@db:5432/app?ttl=15s&poll=1s&table=a.b&sslmode=disable")
	f.Add("sqlite:/var/lib/app/locks.db?ttl=15s")
	f.Add("mysql://user@host,host:3306/db?user=bob&charset=a,b&x=+")
	f.Add("postgres://ann:sec/ret#@db?ttl=-1s")
	f.Add("postgres://a%zz:%@[::1/?%")
	f.Fuzz(func(t *testing.T, raw string) {
		if plain, err := url.QueryUnescape(raw); err == nil && strings.Contains(plain, "password") {
			return // password-file could name any file
		}
		u, o, err := sqldb.ParseURL(raw, nil, "postgres", "mysql", "sqlite")
		if err != nil {
			require.ErrorIs(t, err, recipes.ErrInvalid)
			require.Less(t, len(err.Error()), 1000)
			return
		}
		require.GreaterOrEqual(t, int64(o.Lease.TTL), int64(0))
		again, o2, err := sqldb.ParseURL(u.String(), o, "postgres", "mysql", "sqlite")
		require.NoError(t, err, u.String())
		require.Equal(t, u.String(), again.String())
		require.Equal(t, o, o2)
	})
}
