package zk

import (
	"cmp"
	"strings"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/zk/internal/sasl"
)

// The values of [SASLOptions.Mechanism].
const (
	// DigestMD5 authenticates Options.User and Options.Password against the server's JAAS file.
	DigestMD5 = "digest-md5"
	// GSSAPI authenticates with Kerberos. The program must import [github.com/lockctl/lockctl/zk/kerberos].
	// Options.User selects the client's principal, and defaults to the first one in the keytab or credential cache.
	GSSAPI = "gssapi"
)

// SASLOptions configures mutual authentication on every connection. SASL does not protect later traffic; TLS does.
// Each field defaults to the URL parameter in parentheses. All fields but Mechanism apply only to [GSSAPI].
//
// Rejected or expired credentials cause recipes.ErrDenied, unusable settings or files recipes.ErrInvalid, and an
// unreachable KDC recipes.ErrUnavailable. Open connections outlive their credentials. A session that is denied for 3 s
// while it reconnects loses its holds, and the client works again once its files have valid credentials.
type SASLOptions struct {
	// Mechanism (sasl) is [DigestMD5] or [GSSAPI], in any case. By default, SASL is disabled.
	Mechanism string
	// Keytab (keytab) is the path of a keytab, with which the client logs in whenever it needs a ticket.
	Keytab string
	// CCache (ccache) is the path of a credential cache file, which the client rereads whenever it needs a ticket.
	// It is the alternative to Keytab, and defaults to $KRB5CCNAME, default_ccache_name or /tmp/krb5cc_UID.
	CCache string
	// Krb5Conf (krb5-conf) is the path of the Kerberos configuration. Defaults to $KRB5_CONFIG or /etc/krb5.conf.
	Krb5Conf string
	// ServicePrincipal (service-principal) identifies the servers, as NAME[/HOST][@REALM]. Defaults to "zookeeper".
	// HOST defaults to each server's host in the URL, and REALM to that host's domain_realm or the client's realm.
	ServicePrincipal string
}

// loadCredentials fills in the credentials from the URL, and creates the SASL mechanism, if any.
func (o *Options) loadCredentials(u backendurl.URL) (err error) {
	o.SASL.Mechanism = strings.ToLower(cmp.Or(o.SASL.Mechanism, u.DriverParams["sasl"]))
	k := sasl.KerberosConfig{
		Keytab: o.SASL.Keytab, CCache: o.SASL.CCache,
		Krb5Conf:         cmp.Or(o.SASL.Krb5Conf, u.DriverParams["krb5-conf"]),
		ServicePrincipal: cmp.Or(o.SASL.ServicePrincipal, u.DriverParams["service-principal"]),
	}
	if k.Keytab == "" && k.CCache == "" {
		k.Keytab, k.CCache = u.DriverParams["keytab"], u.DriverParams["ccache"]
	}
	switch {
	case o.SASL.Mechanism == GSSAPI:
		return o.loadKerberos(u, k)
	case o.SASL.Mechanism != DigestMD5 && o.SASL.Mechanism != "":
		return invalid("SASL mechanism", "is unknown: use sasl=digest-md5, or sasl=gssapi for Kerberos")
	case k != sasl.KerberosConfig{}:
		return invalid("SASL mechanism", "must be gssapi to use keytab, ccache, krb5-conf or service-principal: set sasl=gssapi")
	}
	o.User, o.password, err = u.Credentials(o.User, o.Password)
	if err != nil {
		return err
	}
	o.Password = o.password.Current()
	if o.SASL.Mechanism == DigestMD5 {
		if o.User == "" {
			return invalid("SASL mechanism", "digest-md5 requires a user: write the URL as zk://USER@HOST")
		}
		o.sasl = sasl.Digest{User: o.User, Password: o.password}
	}
	return nil
}

func (o *Options) loadKerberos(u backendurl.URL, k sasl.KerberosConfig) (err error) {
	switch {
	case o.Password != "" || u.HasPassword():
		return invalid("SASL mechanism", "gssapi takes no password: remove it, and set keytab=FILE or run kinit")
	case k.Keytab != "" && k.CCache != "":
		return invalid("SASL mechanism", "gssapi has both a keytab and a ccache: specify only one")
	case sasl.NewKerberos == nil:
		return invalid("SASL mechanism", `gssapi is not linked into this program: import _ "github.com/lockctl/lockctl/zk/kerberos"`)
	}
	k.Principal = cmp.Or(o.User, u.User)
	o.sasl, err = sasl.NewKerberos(k)
	return err
}

// digestUser returns the user for ZooKeeper's own "digest" scheme, or "". That scheme sends the password itself, so it
// must not accompany SASL.
func (o *Options) digestUser() string {
	if o.sasl != nil {
		return ""
	}
	return o.User
}
