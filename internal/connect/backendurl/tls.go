package backendurl

import (
	"crypto/tls"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/lockctl/lockctl/internal/connect/tlsconfig"
)

// tlsParams are the TLS parameters of every store.
var tlsParams = []string{"tls", "cacert", "cert", "key", "server-name", "fingerprint"}

// Parameters that only a Rule can produce.
const (
	// TLSMode states a requirement on TLS. Its values are the Mode constants, and it may be repeated.
	TLSMode       = "tls:mode"
	tlsMinVersion = "tls:min-version"
)

// The values of TLSMode.
const (
	ModeOff        = "off"
	ModePreferred  = "preferred"   // use TLS if the server supports it
	ModeRequired   = "required"    // encrypt, and verify only if another parameter asks for that
	ModeOn         = "on"          // encrypt, and verify unless another parameter opts out
	ModeSkipVerify = "skip-verify" // encrypt, and don't verify
	ModeChain      = "chain"       // verify at least the issuer
	ModeTrusted    = "trusted"     // verify the issuer, and the name unless another parameter opts out
	ModeVerifyCA   = "verify-ca"   // verify only the issuer
	ModeVerifyFull = "verify-full"
	ModeNoVerify   = "no-verify"   // if TLS is used, don't verify
	ModeNoHostname = "no-hostname" // if TLS is used, don't verify the name
)

// A demand is what one parameter requires of the level. Libraries spread the level over several parameters, so each one
// has only bounds and a preference. The zero value of each field means none.
type demand struct{ atLeast, atMost, prefers tlsconfig.Level }

var demands = map[string]demand{
	ModeOff:        {atMost: tlsconfig.Off, prefers: tlsconfig.Off},
	ModePreferred:  {prefers: tlsconfig.Preferred},
	ModeRequired:   {atLeast: tlsconfig.Encrypt, prefers: tlsconfig.Encrypt},
	ModeOn:         {atLeast: tlsconfig.Encrypt, prefers: tlsconfig.VerifyFull},
	ModeSkipVerify: {atLeast: tlsconfig.Encrypt, atMost: tlsconfig.Encrypt},
	ModeChain:      {atLeast: tlsconfig.VerifyCA, prefers: tlsconfig.VerifyCA},
	ModeTrusted:    {atLeast: tlsconfig.VerifyCA, prefers: tlsconfig.VerifyFull},
	ModeVerifyCA:   {atLeast: tlsconfig.VerifyCA, atMost: tlsconfig.VerifyCA},
	ModeVerifyFull: {atLeast: tlsconfig.VerifyFull},
	ModeNoVerify:   {atMost: tlsconfig.Encrypt},
	ModeNoHostname: {atMost: tlsconfig.VerifyCA},

	"cacert":      {atLeast: tlsconfig.VerifyCA},
	"cert":        {atLeast: tlsconfig.Encrypt},
	"server-name": {atLeast: tlsconfig.Encrypt, prefers: tlsconfig.VerifyFull},
	"fingerprint": {atLeast: tlsconfig.Encrypt},
}

// nativeMode translates the tls parameter.
var nativeMode = Choice(TLSMode, map[string]string{
	"true": ModeOn, "false": ModeOff, "preferred": ModePreferred,
	"skip-verify": ModeSkipVerify, "verify-ca": ModeVerifyCA, "verify-full": ModeVerifyFull,
})

// HasTLS reports whether any TLS parameter is present, other than those that the URL spells as in except.
func (ps Params) HasTLS(except ...string) bool {
	return slices.ContainsFunc(ps, func(p Param) bool { return isTLSParam(p) && !slices.Contains(except, p.Written) })
}

// SkipsVerification reports whether a parameter explicitly opts out of verifying the server.
func (ps Params) SkipsVerification() bool {
	return slices.ContainsFunc(ps, func(p Param) bool {
		p, _ = ps.normalizeTLS(p) // TakeTLS reports errors
		return p.Name == TLSMode && demands[p.Value].atMost == tlsconfig.Encrypt
	})
}

func isTLSParam(p Param) bool {
	return slices.Contains(tlsParams, p.Name) || p.Name == TLSMode || p.Name == tlsMinVersion
}

// TakeTLS removes the TLS parameters and combines them. It never weakens one parameter to satisfy another. An error's
// text continues a sentence whose subject is the URL.
func (ps *Params) TakeTLS() (s tlsconfig.Settings, err error) {
	var params Params
	for _, p := range *ps {
		if !isTLSParam(p) {
			continue
		}
		if p, err = ps.normalizeTLS(p); err != nil {
			return s, err
		}
		if params, err = params.add(p); err != nil {
			return s, err
		}
	}
	*ps = slices.DeleteFunc(*ps, isTLSParam)
	s = tlsconfig.Settings{CACert: params.Get("cacert"), Cert: params.Get("cert"), Key: params.Get("key"), ServerName: params.Get("server-name")}
	if (s.Cert == "") != (s.Key == "") {
		return s, errors.New("must specify cert and key together")
	}
	if params.Has(tlsMinVersion) {
		s.MinVersion = tls.VersionTLS13
	}
	if params.Has("fingerprint") {
		s.Fingerprints, err = parseFingerprints(params.Get("fingerprint"))
		if err != nil {
			return s, err
		}
	}
	s.Level, err = params.level()
	return s, err
}

// normalizeTLS validates one of the TLS parameters in ps, and resolves the spellings that depend on the others.
func (ps Params) normalizeTLS(p Param) (Param, error) {
	switch {
	case p.Value == "", p.Name != TLSMode && p.Value != ps.Get(p.Name):
		return p, fmt.Errorf("must specify %s only once, with a value", p.Written)
	case p.Name == "cert" && p.Written == "sslcert" && !ps.Has("key"): // Prisma's name for the CA
		p.Name = "cacert"
	case p.Name == "tls":
		mode, err := nativeMode(p.Value)
		if err != nil {
			return p, errors.New("has an invalid tls value: expected true, false, verify-ca or skip-verify")
		}
		mode.Written = "tls=" + p.Value
		return mode, nil
	}
	return p, nil
}

// level returns the level that satisfies all parameters.
func (ps Params) level() (tlsconfig.Level, error) {
	all := demand{atMost: tlsconfig.VerifyFull}
	var strongest, weakest string // the parameters that set the bounds
	for _, p := range ps {
		d := demands[p.Name]
		if p.Name == TLSMode {
			d = demands[p.Value]
		}
		if p.Name == TLSMode && p.Value == ModeVerifyCA && !ps.Has("cacert") {
			return 0, fmt.Errorf("has %s without cacert=FILE, so anyone with a public certificate could impersonate the server", p.Written)
		}
		if d.atLeast > all.atLeast {
			all.atLeast, strongest = d.atLeast, p.Written
		}
		if d.atMost != tlsconfig.Unset && d.atMost < all.atMost {
			all.atMost, weakest = d.atMost, p.Written
		}
		all.prefers = max(all.prefers, d.prefers)
	}
	switch {
	case all.atLeast > all.atMost:
		return 0, contradiction(weakest, strongest)
	case ps.Has("fingerprint") && all.atLeast == tlsconfig.Encrypt: // the fingerprint replaces the default verification
		return tlsconfig.Encrypt, nil
	case all.prefers == tlsconfig.Unset && all.atLeast != tlsconfig.Unset,
		all.prefers == tlsconfig.VerifyCA && !ps.Has("cacert"): // a public CA issues certificates to anyone
		return all.atMost, nil
	}
	return min(max(all.prefers, all.atLeast), all.atMost), nil
}

// parseFingerprints parses a comma-separated list of SHA-256 hashes in hexadecimal. It allows the label and the colons
// that OpenSSL prints, and the prefix "sha256:".
func parseFingerprints(list string) (all []tlsconfig.Fingerprint, err error) {
	for text := range strings.SplitSeq(strings.ToLower(list), ",") {
		text = strings.TrimPrefix(strings.TrimSpace(text), "sha256:")
		text = strings.TrimPrefix(text, "sha256 fingerprint=")
		hash, err := hex.DecodeString(strings.ReplaceAll(text, ":", ""))
		if err != nil || len(hash) != len(tlsconfig.Fingerprint{}) {
			return nil, errors.New("has an invalid fingerprint: expected the certificate's SHA-256 hash in hexadecimal, " +
				"as printed by openssl x509 -noout -fingerprint -sha256")
		}
		all = append(all, tlsconfig.Fingerprint(hash))
	}
	return all, nil
}

// minVersion is the rule for a minimum TLS version, or a list of allowed versions. Only TLS 1.3 needs a parameter,
// because TLS 1.2 is always required.
func minVersion(list string) (Param, error) {
	lowest := 3
	for text := range strings.SplitSeq(strings.ToLower(list), ",") {
		text = strings.TrimLeft(strings.ReplaceAll(strings.TrimSpace(text), "_", "."), "tlsv")
		minor, err := strconv.Atoi(strings.TrimPrefix(text, "1."))
		if err != nil || minor < 0 || minor > 3 || text != "1" && !strings.HasPrefix(text, "1.") {
			return Param{}, errors.New("expected TLSv1.2 or TLSv1.3")
		}
		lowest = min(lowest, minor)
	}
	if lowest < 3 {
		return Param{}, nil
	}
	return Param{Name: tlsMinVersion, Value: "1.3"}, nil
}
