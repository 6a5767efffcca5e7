package backendurl_test

import (
	"crypto/tls"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/connect/tlsconfig"
)

var hash = strings.Repeat("0f", 32)

func takeTLS(query string) (tlsconfig.Settings, error) {
	params, err := backendurl.Vocabulary{Variables: true}.Translate(query)
	if err != nil {
		return tlsconfig.Settings{}, err
	}
	return params.TakeTLS()
}

func TestTLSLevels(t *testing.T) {
	t.Parallel()
	for want, queries := range map[tlsconfig.Level][]string{
		tlsconfig.Unset:     {"", "ssl_cert_reqs=none", "requireSSL=false", "skip_verify=false", "tls-version=TLSv1.3"},
		tlsconfig.Off:       {"tls=false", "ssl=0", "ssl-mode=DISABLED", "useSSL=false&verifyServerCertificate=false", "tls=preferred&useSSL=false"},
		tlsconfig.Preferred: {"tls=preferred", "sslMode=PREFERRED", "sslmode=prefer&verifyServerCertificate=false"},
		tlsconfig.Encrypt: {
			"tls=skip-verify", "ssl-mode=REQUIRED", "useSSL=true", "tls=true&ssl_cert_reqs=none", "tls=preferred&requireSSL=true",
			"tls=skip-verify&server-name=a", "ssl-mode=REQUIRED&cert=c&key=k", `ssl={"rejectUnauthorized":false}`,
			"fingerprint=" + hash, "tls=true&fingerprint=" + hash, "tls=preferred&fingerprint=" + hash,
		},
		tlsconfig.VerifyCA: {
			"tls=verify-ca&cacert=c", "ssl-mode=VERIFY_CA&ssl-ca=c", "ssl-mode=REQUIRED&ssl-ca=c", "ssl-mode=PREFERRED&ssl-ca=c",
			"ssl_ca=c&ssl_check_hostname=false", "ssl_ca=c&ssl_verify_cert=true&ssl_verify_identity=false",
		},
		tlsconfig.VerifyFull: {
			"tls=true", "tls=yes", "ssl=true", "ssl", "ssl={}", `ssl={"rejectUnauthorized":true}`, "cacert=c", "cert=c&key=k", "sslcert=ca",
			"ssl-mode=VERIFY_IDENTITY", "ssl-mode=VERIFY_CA", "ssl-mode=REQUIRED&tls=true", "ssl-mode=REQUIRED&server-name=a",
			"useSSL=true&verifyServerCertificate=true", "sslaccept=strict", "ssl_cert_reqs=required", "sslrootcert=system",
			"cacert=c&fingerprint=" + hash, "ssl-mode=VERIFY_IDENTITY&fingerprint=" + hash,
		},
	} {
		for _, query := range queries {
			got, err := takeTLS(query)
			require.NoError(t, err, query)
			require.Equal(t, want, got.Level, query)
		}
	}
}

func TestTLSIsNeverWeakened(t *testing.T) {
	t.Parallel()
	for query, want := range map[string]string{
		"ssl-mode=REQUIRED&tls=false":              "both tls=false and ssl-mode",
		"ssl-mode=VERIFY_IDENTITY&tls=skip-verify": "both tls=skip-verify and ssl-mode",
		"cacert=c&ssl_cert_reqs=none":              "both ssl_cert_reqs and cacert",
		"useSSL=false&requireSSL=true":             "both useSSL and requireSSL",
		"tls=false&fingerprint=" + hash:            "both tls=false and fingerprint",
		"tls=true&tls=false":                       "only once",
		"cacert=a&ssl-ca=b":                        "both cacert and ssl-ca",
		"cacert=a&sslcert=b":                       "both cacert and sslcert",
		"cacert=":                                  "with a value",
		"ssl-ca=":                                  "is empty",
		"tls=verify-ca":                            "without cacert",
		"ssl-cert=c":                               "cert and key together",
		"ssl-mode=REQUIRD":                         "expected one of",
		"ssl=Amazon+RDS":                           "expected one of",
		`ssl={"ca":"x"}`:                           "rejectUnauthorized",
		`ssl={"requestCert":false}`:                "rejectUnauthorized",
		"fingerprint=0f0f":                         "SHA-256",
		"tls-version=TLSv1.4":                      "TLSv1.2 or TLSv1.3",
		"ssl-crl=x":                                "revoked",
		"ssl_anything=1":                           "unknown parameter",
		"cacrt=x":                                  "did you mean cacert?",
		"tls:mode=off":                             "unknown parameter",
	} {
		_, err := takeTLS(query)
		require.ErrorContains(t, err, want, query)
	}
}

func TestTLSValues(t *testing.T) {
	t.Parallel()
	got, err := takeTLS("fingerprint=SHA256:" + strings.Repeat("0F:", 31) + "0F,sha256+Fingerprint=" + hash)
	require.NoError(t, err)
	want := tlsconfig.Fingerprint([]byte(strings.Repeat("\x0f", 32)))
	require.Equal(t, []tlsconfig.Fingerprint{want, want}, got.Fingerprints)
	for list, want := range map[string]uint16{"TLSv1.3": tls.VersionTLS13, "TLSv1_3": tls.VersionTLS13, "TLSv1.2,TLSv1.3": 0, "TLSv1": 0} {
		got, err := takeTLS("tls-version=" + list)
		require.NoError(t, err, list)
		require.Equal(t, want, got.MinVersion, list)
	}
}
