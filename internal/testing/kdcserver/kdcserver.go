// Package kdcserver runs an MIT Kerberos KDC on loopback for a test. It uses neither the system's configuration nor DNS.
package kdcserver

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/server/freeport"
	"github.com/lockctl/lockctl/internal/testing/testserver"
)

const config = `[libdefaults]
default_realm = %[1]s
dns_lookup_kdc = false
dns_lookup_realm = false
dns_canonicalize_hostname = false
udp_preference_limit = 1
[realms]
%[1]s = {
kdc = %[2]s
kdc_listen = %[2]s
kdc_tcp_listen = %[2]s
database_name = %[3]s/principals
key_stash_file = %[3]s/stash
}
[logging]
kdc = STDERR
`

// A Server is the KDC of one realm.
type Server struct {
	*testserver.Server
	Addr string // host:port
	Conf string // the path of krb5.conf
}

// Start starts a KDC, which stops when the test ends.
func Start(t testing.TB, realm string) *Server {
	t.Helper()
	port, err := freeport.Port()
	require.NoError(t, err)
	dir := t.TempDir()
	s := &Server{Addr: fmt.Sprint("127.0.0.1:", port), Conf: filepath.Join(dir, "krb5.conf")}
	require.NoError(t, os.WriteFile(s.Conf, fmt.Appendf(nil, config, realm, s.Addr, dir), 0o600))
	s.Run(t, "kdb5_util", "create", "-s", "-P", "master")
	s.Server = testserver.Start(t, testserver.Spec{
		Name: "KDC", Stop: syscall.SIGKILL,
		Command: func() *exec.Cmd { return s.command(t, "krb5kdc", "-n") },
		Ready: func() error {
			conn, err := net.Dial("tcp", s.Addr)
			if err != nil {
				return err
			}
			return conn.Close()
		},
	})
	return s
}

func (s *Server) command(t testing.TB, program string, args ...string) *exec.Cmd {
	cmd := exec.Command(testserver.Find(t, program, "/usr/sbin/"+program), args...)
	cmd.Env = append(os.Environ(), "KRB5_CONFIG="+s.Conf, "KRB5_KDC_PROFILE="+s.Conf)
	return cmd
}

// Run runs a program, such as kinit or kadmin.local, with the realm's configuration.
func (s *Server) Run(t testing.TB, program string, args ...string) {
	t.Helper()
	out, err := s.command(t, program, args...).CombinedOutput()
	require.NoError(t, err, "%s: %s", program, out)
}

// Keytab creates a principal with the given options of addprinc, and returns the path of its keytab.
func (s *Server) Keytab(t testing.TB, principal string, options ...string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "keytab")
	s.Run(t, "kadmin.local", append(append([]string{"addprinc", "-randkey"}, options...), principal)...)
	s.Run(t, "kadmin.local", "ktadd", "-norandkey", "-k", path, principal)
	return path
}

// Login returns the JAAS entry with which a Java program logs in.
func Login(principal, keytab string) string {
	return fmt.Sprintf("com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true keyTab=%q principal=%q", keytab, principal)
}
