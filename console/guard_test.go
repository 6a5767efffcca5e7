package console

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

func TestGuardHosts(t *testing.T) {
	t.Parallel()
	g := must(newHostGuard([]string{"Ops.Example.com", "locks.internal:8443", "[2001:db8::7]:80"}, nil))
	for host, want := range map[string]bool{
		"localhost": true, "LOCALHOST:8420": true, "localhost.": true,
		"127.0.0.1:8420": true, "127.8.8.8": true, "[::1]:8420": true, "[::ffff:127.0.0.1]": true,
		"10.1.2.3:8420": true, "10.1.2.4": true, "10.1.2.4.": true, "[2001:DB8::8]:81": true, "[2001:db8::8]": true,
		"ops.example.com": true, "OPS.example.com:9": true, "ops.example.com.": true, "ops.example.com.:9": true,
		"locks.internal": false, "locks.internal:8443": true, "locks.internal:80": false,
		"evil.example": false, "localhost.evil.example": false, "evil.localhost": false,
		"": false, "127.0.0.1.evil.example": false, "0": false, "10.1.2": false, "2130706433": false,
	} {
		require.Equal(t, want, g.allowsHost(host), host)
	}
}

func TestGuardOrigins(t *testing.T) {
	t.Parallel()
	g := must(newHostGuard([]string{"ops.example.com"}, nil))
	for _, c := range []struct {
		origin, host string
		want         bool
	}{
		{"", "localhost:8420", true}, // not a browser
		{"http://localhost:8420", "localhost:8420", true},
		{"https://localhost:8420", "localhost:8420", true}, // behind a proxy that terminates TLS
		{"http://localhost:3000", "localhost:8420", false},
		{"http://127.0.0.1:8420", "localhost:8420", false},
		{"https://ops.example.com", "localhost:8420", true},
		{"https://evil.example", "localhost:8420", false},
		{"null", "localhost:8420", false},
		{"://", "localhost:8420", false},
		{"http://localhost:8420@evil", "localhost:8420", false},
		{"http://10.1.2.3", "10.1.2.3", true},
		{"http://10.1.2.3", "10.1.2.3:80", true}, // proxies may add the default port
		{"https://10.1.2.3", "10.1.2.3:443", true},
		{"https://10.1.2.3", "10.1.2.3:80", false},
		{"http://10.1.2.3:3000", "10.1.2.3", false},
		{"http://[2001:db8::7]:8420", "[2001:DB8::7]:8420", true},
		{"http://localhost.:8420", "LOCALHOST:8420", true},
	} {
		r := httptest.NewRequest(http.MethodGet, "/socket", nil)
		r.Host = c.host
		if c.origin != "" {
			r.Header.Set("Origin", c.origin)
		}
		require.Equal(t, c.want, g.allowsOrigin(r), "%+v", c)
	}
}

func TestNewRejectsInvalidArguments(t *testing.T) {
	t.Parallel()
	c := newWatchClient(t, newFakeStore("etcd"))
	one := []Backend{{Name: "etcd", Client: c}}
	for name, test := range map[string]struct {
		backends []Backend
		opts     *Options
		field    string
	}{
		"no backend":       {nil, nil, "backends"},
		"no name":          {[]Backend{{Client: c}}, nil, "backends[0].Name"},
		"slash in name":    {[]Backend{{Name: "a/b", Client: c}}, nil, "backends[0].Name"},
		"hidden in name":   {[]Backend{{Name: "a\u202eb", Client: c}}, nil, "backends[0].Name"},
		"not UTF-8":        {[]Backend{{Name: "a\xff", Client: c}}, nil, "backends[0].Name"},
		"long name":        {[]Backend{{Name: string(make([]byte, 65)), Client: c}}, nil, "backends[0].Name"},
		"same name":        {append(one, one...), nil, "backends[1].Name"},
		"no client":        {[]Backend{{Name: "etcd"}}, nil, "backends[0].Client"},
		"relative path":    {one, &Options{BasePath: "locks"}, "Options.BasePath"},
		"slash at the end": {one, &Options{BasePath: "/locks/"}, "Options.BasePath"},
		"dots":             {one, &Options{BasePath: "/a/../b"}, "Options.BasePath"},
		"parameter":        {one, &Options{BasePath: "/:x"}, "Options.BasePath"},
		"host with scheme": {one, &Options{AllowedHosts: []string{"http://x"}}, "Options.AllowedHosts"},
		"wildcard":         {one, &Options{AllowedHosts: []string{"*.example.com"}}, "Options.AllowedHosts"},
		"empty host":       {one, &Options{AllowedHosts: []string{""}}, "Options.AllowedHosts"},
		"viewers":          {one, &Options{MaxViewers: -1}, "Options.MaxViewers"},
	} {
		_, err := New(test.backends, test.opts)
		var invalid *recipes.InvalidError
		require.ErrorAs(t, err, &invalid, name)
		require.Equal(t, test.field, invalid.Field, name)
	}
}
