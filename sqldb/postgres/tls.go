package postgres

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/connect/tlsconfig"
	"github.com/lockctl/lockctl/internal/input/limitfile"
)

// libpqTLS translates the libpq parameters that overlap with lockctl's TLS parameters.
var libpqTLS = map[string]backendurl.Rule{
	"sslmode": backendurl.SSLMode, "sslrootcert": backendurl.CAFile, "sslcert": backendurl.Rename("cert"), "sslkey": backendurl.Rename("key"),
}

// sslModes lists libpq's sslmode for each level.
var sslModes = []string{
	tlsconfig.Off: "disable", tlsconfig.Preferred: "prefer", tlsconfig.Encrypt: "require", tlsconfig.VerifyCA: "verify-ca", tlsconfig.VerifyFull: "verify-full",
}

// translateTLS combines all TLS parameters and restates them as libpq's, so that pgx still applies its environment
// variables, default files and sslpassword. It leaves a URL alone that has only libpq's parameters, unless it has
// several values of sslmode, of which pgx would ignore all but one.
func (t *target) translateTLS() (err error) {
	mode := t.params.Get("sslmode")
	repeated := slices.ContainsFunc(t.params, func(p backendurl.Param) bool { return p.Name == "sslmode" && p.Value != mode })
	if ssl, _ := t.params.Lookup(backendurl.TLSMode); ssl.Value == backendurl.ModeRequired && !t.params.HasTLS("ssl") &&
		slices.Contains(sslModes[tlsconfig.Encrypt:], mode) {
		t.params.Take(backendurl.TLSMode) // ssl=true adds nothing
	}
	if !repeated && !t.params.HasTLS() && (mode == "allow" || slices.Contains(sslModes, mode)) && !t.certIsCA() {
		t.enforceCertificates()
		t.tls = tlsconfig.Settings{CACert: t.params.Get("sslrootcert"), Cert: t.params.Get("sslcert")} // for advice
		return nil
	}
	explicit := t.params.HasTLS("ssl")
	for i, p := range t.params {
		if rule := libpqTLS[p.Name]; rule != nil && p.Value != "" {
			t.params[i], err = rule(p.Value)
			if err != nil {
				return fmt.Errorf("has an invalid %s: %w", p.Name, err)
			}
			t.params[i].Written = p.Written
		}
	}
	optsOut := t.params.SkipsVerification()
	t.tls, err = t.params.TakeTLS()
	if err != nil || t.tls.Level == tlsconfig.Unset {
		return err
	}
	t.needsTLS = explicit && t.tls.Level >= tlsconfig.Encrypt
	t.params.Set("sslmode", sslModes[t.tls.Level])
	if t.tls.CACert != "" || optsOut || t.tls.Level == tlsconfig.Encrypt && len(t.tls.Fingerprints) > 0 {
		t.params.Set("sslrootcert", t.tls.CACert) // "" overrides PGSSLROOTCERT and the default file
	}
	if t.tls.Cert != "" {
		t.params.Set("sslcert", t.tls.Cert)
		t.params.Set("sslkey", t.tls.Key)
	}
	return nil
}

// enforceCertificates raises an sslmode that would fall back to clear text, and so ignore the CA or the client certificate that the URL
// or the environment names. A mode in the URL takes precedence over the environment's files.
func (t *target) enforceCertificates() {
	has := func(param, variable string) bool {
		return t.params.Get(param) != "" || !t.params.Has(param) && !t.params.Has("sslmode") && os.Getenv(variable) != ""
	}
	switch mode := cmp.Or(t.params.Get("sslmode"), os.Getenv("PGSSLMODE")); {
	case mode != "" && mode != "allow" && mode != "prefer":
	case has("sslrootcert", "PGSSLROOTCERT") && mode == "":
		t.params.Set("sslmode", "verify-full")
	case has("sslrootcert", "PGSSLROOTCERT"):
		t.params.Set("sslmode", "verify-ca")
	case has("sslcert", "PGSSLCERT"):
		t.params.Set("sslmode", "require")
	}
}

// certIsCA reports whether sslcert names the CA, as in Prisma. It cannot name a client certificate if pgx finds no key.
func (t *target) certIsCA() bool {
	if t.params.Get("sslcert") == "" || t.params.Has("sslkey") {
		return false
	}
	return checkParams(t.params) != nil
}

// hasEncryptedPKCS8 reports whether a file contains a key that pgx cannot decrypt, even with sslpassword.
func hasEncryptedPKCS8(file string) bool {
	if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() { // reading a pipe again could block
		return false
	}
	pem, err := limitfile.Read(file, limitfile.Secret)
	return err == nil && tlsconfig.IsEncryptedPKCS8(pem)
}

// restrictTLS applies the settings that libpq has no parameters for.
func (t *target) restrictTLS(config *pgx.ConnConfig) error {
	first := &pgconn.FallbackConfig{Host: config.Host, TLSConfig: config.TLSConfig}
	for _, server := range append([]*pgconn.FallbackConfig{first}, config.Fallbacks...) {
		switch {
		case server.TLSConfig != nil:
			t.tls.Restrict(server.TLSConfig)
		case t.needsTLS && strings.HasPrefix(server.Host, "/"):
			return errors.New("requires TLS, which PostgreSQL does not support on a Unix socket: remove the TLS parameters")
		}
	}
	return nil
}
