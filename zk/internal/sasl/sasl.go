// Package sasl defines the client side of a SASL mechanism, and implements DIGEST-MD5. ZooKeeper uses SASL only to
// authenticate, so there are no security layers.
package sasl

import (
	"context"
	"fmt"

	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A Mechanism holds a client's credentials, and is safe for concurrent use. Its errors and those of its exchanges contain
// no secrets. They match driver.ErrDenied or recipes.ErrInvalid unless a retry may succeed.
type Mechanism interface {
	// Start prepares to authenticate one connection to host.
	Start(ctx context.Context, host string) (Exchange, error)
}

// An Exchange authenticates one connection. Its methods don't block.
type Exchange interface {
	// Next takes the server's latest token, which is nil on the first call, and returns the token to send. It returns
	// done instead once the server has proved its identity and expects no more tokens.
	Next(challenge []byte) (response []byte, done bool, err error)
	// Rejected returns the error for a server that has rejected the latest token.
	Rejected() error
}

// KerberosConfig holds the fields of zk.SASLOptions and the client's principal. All are optional.
type KerberosConfig struct{ Principal, Keytab, CCache, Krb5Conf, ServicePrincipal string }

// NewKerberos returns the GSSAPI mechanism. It is nil unless the program imports package zk/kerberos.
var NewKerberos func(KerberosConfig) (Mechanism, error)

// Deniedf returns an error that matches driver.ErrDenied.
func Deniedf(format string, args ...any) error {
	return reach.Denied(driver.ErrDenied, fmt.Sprintf(format, args...))
}

// Errors that all mechanisms share.
var (
	ErrNotEnabled = Deniedf("the server ignored the SASL request: check that its JAAS file has a Server section for this mechanism, " +
		"or remove sasl= from the URL")
	ErrUnverified = Deniedf("the server failed SASL mutual authentication: check that the address belongs to your ensemble")
)
