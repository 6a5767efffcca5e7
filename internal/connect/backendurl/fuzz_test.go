package backendurl_test

import (
	"encoding/hex"
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/connect/tlsconfig"
	"github.com/lockctl/lockctl/recipes"
)

// FuzzParse checks that every accepted URL survives a round trip through formatURL and Parse.
func FuzzParse(f *testing.F) {
	for _, raw := range []string{
		"etcd://a:1,b,[::1]/team/locks?ttl=15s", "etcd://ann:secret@a?tls=true", "etcd://a/x%23y?user=u&password-file=/run/p%20w",
		"etcd://a?cert=c&key=k&server-name=s", "etcd://a?ttl=1e9h", "etcd://a?more=%zz", "etcd://a/%zz", "etcd://@a", "zk://a", "",
		"etcd://a?ssl-mode=REQUIRED&ssl_ca=c", "etcd://a?ssl=true&ssl_check_hostname=0", "etcd://a?fingerprint=" + strings.Repeat("0f", 32),
	} {
		f.Add(raw)
	}
	f.Fuzz(func(t *testing.T, raw string) {
		u, err := backendurl.Parse(raw, "etcd", "2379", "more")
		if err != nil {
			require.ErrorIs(t, err, recipes.ErrInvalid)
			require.NotContains(t, err.Error(), "\n")
			return
		}
		require.NotEmpty(t, u.Servers)
		again, err := backendurl.Parse(formatURL(u), "etcd", "2379", "more")
		require.NoError(t, err, formatURL(u))
		again, u = withoutPassword(again), withoutPassword(u)
		require.Equal(t, u, again)
	})
}

// formatURL is the inverse of Parse, except that it omits the password.
func formatURL(u backendurl.URL) string {
	values := url.Values{}
	set := func(name, value string) {
		if value != "" {
			values.Set(name, value)
		}
	}
	if u.TTL.Min != 0 {
		set("ttl", u.TTL.String())
	}
	set("tls", map[tlsconfig.Level]string{
		tlsconfig.Off: "false", tlsconfig.Encrypt: "skip-verify", tlsconfig.VerifyCA: "verify-ca", tlsconfig.VerifyFull: "verify-full",
	}[u.TLS.Level])
	if u.TLS.Level == tlsconfig.VerifyCA && u.TLS.CACert == "" { // only other libraries can say this
		set("tls", "true")
		set("ssl_check_hostname", "false")
		set("verifyServerCertificate", "true")
	}
	if u.TLS.MinVersion != 0 {
		set("tls-version", "TLSv1.3")
	}
	var fingerprints []string
	for _, f := range u.TLS.Fingerprints {
		fingerprints = append(fingerprints, hex.EncodeToString(f[:]))
	}
	set("fingerprint", strings.Join(fingerprints, ","))
	set("user", u.User)
	set("password-file", u.PasswordFile)
	set("cacert", u.TLS.CACert)
	set("cert", u.TLS.Cert)
	set("key", u.TLS.Key)
	set("server-name", u.TLS.ServerName)
	for name, value := range u.DriverParams {
		set(name, value)
	}
	root := strings.ReplaceAll(url.PathEscape(u.Root), "%2F", "/")
	return u.Scheme + "://" + strings.Join(u.Servers, ",") + root + "?" + values.Encode()
}

// withoutPassword returns a copy of u without its unexported password.
func withoutPassword(u backendurl.URL) backendurl.URL {
	return backendurl.URL{
		Scheme: u.Scheme, Servers: u.Servers, Root: u.Root, TTL: u.TTL, User: u.User, PasswordFile: u.PasswordFile,
		TLS: u.TLS, DriverParams: u.DriverParams,
	}
}

// FuzzPassword checks that errors never contain a password, whichever unescaped characters it has.
func FuzzPassword(f *testing.F) {
	for _, around := range []string{"", "/", "?", "1/", "1?", "#", "%", "1?ttl=", "1?tls=", "1?x=1&", "@", "@a?ttl=", "1?ttl=1&user=&", "\n"} {
		f.Add(around, "")
		f.Add("", around)
	}
	f.Fuzz(func(t *testing.T, before, after string) {
		_, err := backendurl.Parse("etcd://ann:"+before+"hunter2"+after+"@a/root?ttl=x", "etcd", "2379")
		if err != nil {
			require.NotContains(t, err.Error(), "hunter2")
		}
	})
}
