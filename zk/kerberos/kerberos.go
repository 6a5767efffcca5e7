// Package kerberos adds Kerberos (SASL GSSAPI) to the ZooKeeper driver. It is a separate package so that other programs
// don't link a Kerberos library. Import it for its side effect:
//
//	import _ "github.com/lockctl/lockctl/zk/kerberos"
//
//	client, err := zk.Dial(ctx, "zk://zk1.example.com/locks?sasl=gssapi&keytab=/etc/app.keytab", nil)
//
// [github.com/lockctl/lockctl/zk.SASLOptions] describes the settings. Keys must be AES, the KDC must accept TCP, and a
// credential cache must be a file. The servers' realm must be the client's, or trust it directly. Host names are not
// canonicalized. Of krb5.conf, only include, includedir, kdc, domain_realm, dns_lookup_kdc and default_ccache_name apply.
package kerberos

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/zk/internal/sasl"
)

func init() { sasl.NewKerberos = newMechanism }

// minLifetime is how long a cached ticket must remain valid to be reused.
const minLifetime = time.Minute

type principal struct {
	name  types.PrincipalName
	realm string
}

func parsePrincipal(text string) (p principal) {
	p.name, p.realm = types.ParseSPNString(text)
	return p
}

func (p principal) String() string { return p.name.PrincipalNameString() + "@" + p.realm }

// matches reports whether text is empty, or names p with or without its realm.
func (p principal) matches(text string) bool {
	return text == "" || text == p.String() || text == p.name.PrincipalNameString()
}

// A ticket is a Kerberos ticket and what its client needs to use it.
type ticket struct {
	client  principal
	sealed  messages.Ticket
	key     types.EncryptionKey
	expires time.Time
}

// A mechanism gets tickets on demand. ZooKeeper checks them only when a client connects, so nothing needs renewal.
type mechanism struct {
	sasl.KerberosConfig

	mu      sync.Mutex
	client  string            // the principal in use; it must not change, because ACLs name it
	tickets map[string]ticket // by host; lets the client reconnect while the KDC is down
}

func newMechanism(c sasl.KerberosConfig) (sasl.Mechanism, error) {
	if c.Keytab != "" {
		if _, _, err := readKeytab(c.Keytab, c.Principal); err != nil {
			return nil, err
		}
	}
	if _, err := readProfile(c.Krb5Conf); err != nil {
		return nil, err
	}
	return &mechanism{KerberosConfig: c, client: c.Principal, tickets: map[string]ticket{}}, nil
}

// Start implements sasl.Mechanism.
func (m *mechanism) Start(ctx context.Context, host string) (sasl.Exchange, error) {
	m.mu.Lock()
	t, client := m.tickets[host], m.client
	m.mu.Unlock()
	cached := time.Until(t.expires) > minLifetime
	if !cached {
		var err error
		if t, err = m.fetch(ctx, client, host); err != nil {
			return nil, err
		}
		m.mu.Lock()
		m.tickets[host], m.client = t, t.client.String()
		m.mu.Unlock()
	}
	return &exchange{ticket: t, rejected: func() error {
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(m.tickets, host)
		service := principal{t.sealed.SName, t.sealed.Realm}
		if cached { // the server may have a new key, so retry with a new ticket
			return fmt.Errorf("the server rejected a cached Kerberos ticket for %s", service)
		}
		return sasl.Deniedf("the server rejected the Kerberos ticket for %s: set service-principal= to the principal in "+
			"the server's JAAS file, and check the server's keytab and clock", service)
	}}, nil
}

// fetch rereads the files, and gets a new ticket for the server on host.
func (m *mechanism) fetch(ctx context.Context, client, host string) (tgt ticket, err error) {
	conf, err := readProfile(m.Krb5Conf)
	if err != nil {
		return ticket{}, err
	}
	if m.Keytab != "" {
		tgt, err = login(ctx, conf, m.Keytab, client)
	} else {
		tgt, err = readCCache(cmp.Or(m.CCache, conf.defaultCCache()), client)
	}
	if err != nil {
		return ticket{}, err
	}
	service := parsePrincipal(cmp.Or(m.ServicePrincipal, "zookeeper"))
	if len(service.name.NameString) == 1 {
		service.name.NameString = append(service.name.NameString, strings.ToLower(strings.TrimSuffix(host, ".")))
	}
	service.realm = cmp.Or(service.realm, conf.realmOf(service.name.NameString[1]), tgt.client.realm)
	if service.realm != tgt.client.realm {
		if tgt, err = requestTicket(ctx, conf, tgt, parsePrincipal("krbtgt/"+service.realm+"@"+tgt.client.realm)); err != nil {
			return ticket{}, err
		}
	}
	return requestTicket(ctx, conf, tgt, service)
}

func invalidf(field, format string, args ...any) error {
	return &recipes.InvalidError{Field: field, Problem: fmt.Sprintf(format, args...)}
}

// succeeds reports whether decode returns nil. The library's decoders can panic on truncated input, and their errors can
// quote keys, so neither may escape.
func succeeds(decode func() error) (ok bool) {
	defer func() { _ = recover() }()
	return decode() == nil
}
