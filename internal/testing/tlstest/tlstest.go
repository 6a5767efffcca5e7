// Package tlstest checks that a store's URLs implement the TLS parameters that all stores share.
package tlstest

import (
	"context"
	"crypto/sha256"
	"encoding/pem"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testcert"
	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// A Store is the subject of the tests.
type Store struct {
	// Start starts a server on 127.0.0.1, and returns its URL without a query. If files has a ClientCA, the server must
	// require a client certificate.
	Start func(t *testing.T, files testserver.TLS) string
	// Dial connects within the timeout.
	Dial func(ctx context.Context, url string, timeout time.Duration) (io.Closer, error)
}

// Run tests a server whose certificate comes from a private CA, and one whose certificate is self-signed.
func Run(t *testing.T, s Store) {
	ca, other := testcert.NewAuthority(t, "ca"), testcert.NewAuthority(t, "other")
	cert, key := ca.Client(t)
	otherCert, otherKey := other.Client(t)
	var issued, selfSigned testserver.TLS
	issued.Cert, issued.Key = ca.Server(t, "db.example")
	issued.ClientCA = ca.File
	selfSigned.Cert, selfSigned.Key = testcert.SelfSigned(t)
	expand := strings.NewReplacer("{ca}", ca.File, "{other}", other.File, "{self}", selfSigned.Cert,
		"{client}", "cert="+cert+"&key="+key, "{foreign client}", "ssl-cert="+cert+"&ssl-key="+key, "{other client}", "cert="+otherCert+"&key="+otherKey,
		"{ca hash}", fingerprint(t, ca.File), "{issued hash}", fingerprint(t, issued.Cert), "{self hash}", fingerprint(t, selfSigned.Cert))

	var wg sync.WaitGroup // most of the time is spent waiting, so t.Parallel's limit is too low
	defer wg.Wait()
	run := func(url string, cases map[string]string) {
		for query, want := range cases {
			wg.Go(func() {
				t.Run(query, func(t *testing.T) { s.check(t, url+"?"+expand.Replace(query), expand.Replace(want)) })
			})
		}
	}
	// Each query maps to a part of its error, or to "" if it must work.
	run(s.Start(t, issued), map[string]string{
		"cacert={ca}&server-name=db.example&{client}":                     "",
		"cacert={ca}&tls=verify-ca&{client}":                              "",
		"ssl-mode=VERIFY_CA&ssl-ca={ca}&{foreign client}":                 "",
		"fingerprint={issued hash}&{client}":                              "",
		"tls=skip-verify&{client}":                                        "",
		"cacert={ca}&{client}":                                            "server-name=NAME",
		"cacert={ca}&server-name=other.example&{client}":                  "server-name=NAME",
		"ssl-mode=VERIFY_IDENTITY&ssl-ca={ca}&{client}":                   "server-name=NAME",
		"server-name=db.example&{client}":                                 "add cacert=FILE",
		"cacert={other}&tls=verify-ca&{client}":                           "set cacert=FILE",
		"ssl-mode=REQUIRED&ssl-ca={other}&{client}":                       "set cacert=FILE",
		"fingerprint={ca hash}&{client}":                                  "set fingerprint={issued hash}",
		"fingerprint={issued hash}&cacert={other}&tls=verify-ca&{client}": "set cacert=FILE",
		"cacert={ca}&server-name=db.example":                              "cert=FILE and key=FILE",
		"cacert={ca}&server-name=db.example&{other client}":               "cert=FILE and key=FILE",
	})
	run(s.Start(t, selfSigned), map[string]string{
		"fingerprint={self hash}":                    "",
		"tls=true&fingerprint={ca hash},{self hash}": "",
		"cacert={self}&tls=verify-ca":                "",
		"tls=skip-verify":                            "",
		"ssl-mode=REQUIRED":                          "",
		"tls=true":                                   "add fingerprint={self hash}",
		"cacert={self}":                              "set tls=verify-ca",
		"tls=skip-verify&fingerprint={ca hash}":      "does not match the URL's fingerprint",
	})
}

func (s Store) check(t *testing.T, url, want string) {
	ctx := testwait.Context(t)
	if want == "" {
		client, err := s.Dial(ctx, url, time.Minute)
		require.NoError(t, err)
		require.NoError(t, client.Close())
		return
	}
	// Some drivers retry until the timeout, so start with a short one, which may not suffice on a busy machine.
	var err error
	for _, timeout := range []time.Duration{2 * time.Second, 5 * time.Second, 20 * time.Second} {
		var client io.Closer
		if client, err = s.Dial(ctx, url, timeout); err == nil {
			require.NoError(t, client.Close())
		}
		if err == nil || strings.Contains(err.Error(), want) {
			break
		}
	}
	require.ErrorContains(t, err, want)
	require.NotContains(t, err.Error(), "\n")
}

func fingerprint(t *testing.T, file string) string {
	data, err := os.ReadFile(file)
	require.NoError(t, err)
	block, _ := pem.Decode(data)
	return fmt.Sprintf("%x", sha256.Sum256(block.Bytes))
}
