package webhook

import (
	"bytes"
	"slices"
	"strings"

	"github.com/lockctl/lockctl/internal/connect/reload"
)

// A keyring derives a receiver's signing keys from its secret. A secret with whitespace around it is ambiguous, because
// the receiver may or may not have removed the whitespace, so it has two keys.
type keyring struct {
	secret   *reload.Password
	fromFile bool

	raw  []byte   // the secret that keys were derived from
	keys []string // in the order in which to try them; "" means not to sign
}

// refresh rereads the secret. It returns a warning if the secret has changed and is ambiguous.
func (k *keyring) refresh() (warning string) {
	raw := k.secret.Raw()
	if k.keys != nil && bytes.Equal(raw, k.raw) {
		return ""
	}
	k.raw = raw
	trimmed := reload.Trim(raw)
	if k.fromFile {
		// Released versions sign with the second key, so existing receivers may expect it.
		k.keys = slices.Compact([]string{trimmed, strings.TrimRight(strings.TrimPrefix(string(raw), "\uFEFF"), "\r\n")})
	} else {
		k.keys = slices.Compact([]string{string(raw), trimmed})
	}
	switch {
	case len(k.keys) == 1 || trimmed == "":
		k.keys = k.keys[:1]
		return ""
	case k.fromFile:
		return "the secret-file has whitespace around the secret, or is UTF-16; signing with the secret alone, and with the " +
			"file's bytes if the receiver rejects that; give both sides the secret as UTF-8 without whitespace"
	}
	return "the secret starts or ends with whitespace; signing with the whitespace, and without it if the receiver " +
		"rejects that; remove the whitespace on both sides"
}

// preferOther swaps the keys of an ambiguous secret.
func (k *keyring) preferOther() { slices.Reverse(k.keys) }
