package backendurl

import (
	"encoding/json"
	"errors"
	"strings"

	"github.com/lockctl/lockctl/internal/input/parse"
)

// foreignTLS translates the TLS parameters of other libraries, on every store. A parameter that adds a check is either
// honored or refused, never ignored.
var foreignTLS = Table{
	"ssl":                SSLRule(ModeOn),
	"ssl-mode":           SSLMode,
	"useSSL":             Flag(TLSMode, ModeRequired, ModeOff),
	"requireSSL":         Flag(TLSMode, ModeRequired, ""),
	"ssl_disabled":       Flag(TLSMode, ModeOff, ""),
	"sslaccept":          Choice(TLSMode, map[string]string{"strict": ModeVerifyFull, "accept_invalid_certs": ModeSkipVerify}),
	"ssl_cert_reqs":      Choice(TLSMode, map[string]string{"none CERT_NONE false": ModeNoVerify, "optional CERT_OPTIONAL required CERT_REQUIRED true 2": ModeTrusted}),
	"verifyPeer":         Choice(TLSMode, map[string]string{"none false": ModeNoVerify, "ca": ModeChain, "full true": ModeVerifyFull}),
	"rejectUnauthorized": Flag(TLSMode, ModeVerifyFull, ModeNoVerify),
	"verifyServerCertificate ssl_verify_cert":                              Flag(TLSMode, ModeChain, ModeNoVerify),
	"ssl_verify_identity ssl_check_hostname":                               Flag(TLSMode, ModeVerifyFull, ModeNoHostname),
	"sslverify ssl-verify-server-cert":                                     Flag(TLSMode, ModeVerifyFull, ModeNoHostname),
	"skip_verify insecure insecure-skip-tls-verify trustServerCertificate": Flag(TLSMode, ModeNoVerify, ""),
	"disableSslHostnameVerification":                                       Flag(TLSMode, ModeNoHostname, ""),

	"ssl-ca sslrootcert ssl_ca_certs serverSslCert tls-ca": CAFile,
	"ssl-cert ssl_certfile tls-cert":                       Rename("cert"),
	"ssl-key ssl_keyfile tls-key":                          Rename("key"),
	"servername tls-server-name":                           Rename("server-name"),
	"ssl_min_protocol_version ssl_min_version tls-version tlsVersions enabledTLSProtocols enabledSslProtocolSuites": minVersion,

	"ssl_max_protocol_version sslcompression ssl_renegotiation_limit sslkeylogfile uselibpqcompat": Ignore,

	"ssl-capath ssl_ca_path ssl_ca_data": Refuse("put the CA certificates in one PEM file, and set cacert=FILE"),
	"trustCertificateKeyStoreUrl trustCertificateKeyStoreType trustCertificateKeyStorePassword trustStore trustStoreType trustStorePassword": Refuse(
		"Java trust stores are not supported; export the CA in PEM format, and set cacert=FILE"),
	"sslidentity clientCertificateKeyStoreUrl clientCertificateKeyStoreType clientCertificateKeyStorePassword keyStore keyStoreType keyStorePassword": Refuse(
		"key stores and PKCS #12 files are not supported; export the client certificate in PEM format, and set cert=FILE and key=FILE"),
	"ssl_password ssl_key_password": Refuse("encrypted keys are not supported; decrypt the key, and set key=FILE"),
	"ssl-crl ssl-crlpath sslcrldir ssl_validate_ocsp ssl_validate_ocsp_stapled": Refuse(
		"lockctl does not check for revoked certificates; remove the parameter, and use fingerprint= to accept only specific certificates"),
	"ssl-cipher ssl_ciphers tls-ciphersuites enabledSSLCipherSuites ssl-fips-mode": Refuse(
		"the cipher suites are not configurable; remove the parameter to use Go's defaults"),
}

var sslModes = map[string]string{
	"disable disabled false":      ModeOff,
	"allow prefer preferred":      ModePreferred,
	"require required true":       ModeRequired,
	"no-verify skip-verify trust": ModeSkipVerify,
	"verify-ca":                   ModeChain,
	"verify-full verify-identity": ModeVerifyFull,
}

// SSLMode is the rule for libpq's sslmode and MySQL's ssl-mode.
var SSLMode = Choice(TLSMode, sslModes)

// SSLRule returns the rule for the ssl parameter, whose value is a boolean, an SSL mode, or Node.js options in JSON.
// ifTrue is the mode for ssl=true.
func SSLRule(ifTrue string) Rule {
	return func(value string) (Param, error) {
		if enabled, _ := parse.Bool(value); enabled || value == "" {
			return Param{Name: TLSMode, Value: ifTrue}, nil
		}
		if !strings.HasPrefix(value, "{") {
			return SSLMode(value)
		}
		var options map[string]bool
		err := json.Unmarshal([]byte(value), &options)
		verify, stated := options["rejectUnauthorized"]
		switch {
		case err == nil && len(options) == 0, err == nil && len(options) == 1 && verify:
			return Param{Name: TLSMode, Value: ModeOn}, nil
		case err == nil && len(options) == 1 && stated:
			return Param{Name: TLSMode, Value: ModeSkipVerify}, nil
		}
		return Param{}, errors.New(`the only supported JSON option is "rejectUnauthorized"; use tls=true or cacert=FILE instead`)
	}
}

// CAFile is the rule for a file of trusted CAs.
func CAFile(value string) (Param, error) {
	if value == "system" { // libpq
		return Param{Name: TLSMode, Value: ModeVerifyFull}, nil
	}
	return Rename("cacert")(value)
}
