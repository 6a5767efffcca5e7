package recipes

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"strconv"
	"strings"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A HoldKey identifies exactly one detached hold; see [Client.AcquireDetached]. Pass its text form between
// processes. A key is not a secret: it prevents mistakes, but anyone who can write to the backend can break a lock.
//
// The zero value is not a valid key. HoldKey implements [encoding.TextMarshaler] and [encoding.TextUnmarshaler].
type HoldKey struct {
	engine, name, id string
	token            uint64
	queued           bool // the hold is an entry of a wait queue, and not a plain lease
	own              bool // the key comes from the current call's hold, which may not be detached yet; never set in a result
}

// Name returns the name of the lock.
func (k HoldKey) Name() string { return k.name }

// Token returns the hold's fencing token, or 0 if the store has none. See [Hold.Token].
func (k HoldKey) Token() uint64 { return k.token }

// IsLease reports whether a [LeaseClient] or an [UnfencedClient] acquired the hold. Otherwise, only a [Client]
// accepts the key.
func (k HoldKey) IsLease() bool { return !k.queued }

// MatchesBackend reports whether the hold was acquired with the given DetachedOptions.Backend, or without any. A
// hold on another backend looks like one that has ended, so check this before you accept that result.
func (k HoldKey) MatchesBackend(backend string) bool {
	return !strings.Contains(k.id, driver.DetachableMark) || strings.Contains(k.id, backendMark("")) || strings.Contains(k.id, backendMark(backend))
}

// backendMark returns the mark for the IDs of a backend's detachable entries. The key has no part of its own for the
// backend, because older versions would reject it.
func backendMark(backend string) string {
	return fmt.Sprintf("%s%08x", driver.DetachableMark, crc32.ChecksumIEEE([]byte(backend)))
}

// The parts of a key's text form.
const (
	keyNoToken   = "none" // unlike 0, it can't be mistaken for a fencing token
	keyQueued    = "q"
	keyLease     = "l"
	keySeparator = "\x00"
)

// String returns the text form of the key: the fencing token in decimal, or "none", followed by a dot and an
// opaque string of letters, digits, "-" and "_".
func (k HoldKey) String() string {
	token, kind := keyNoToken, keyLease
	if k.token != 0 {
		token = strconv.FormatUint(k.token, 10)
	}
	if k.queued {
		kind = keyQueued
	}
	body := strings.Join([]string{kind, k.engine, k.id, k.name}, keySeparator)
	// Without a checksum, a truncated key would pass for one whose hold has ended.
	return token + "." + base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint32([]byte(body), crc32.ChecksumIEEE([]byte(token+body))))
}

// ParseHoldKey parses the text form of a key. It ignores surrounding white space, quotes and a byte order mark,
// which files and CI systems add. It returns [ErrInvalid] if the text is not a complete key.
func ParseHoldKey(text string) (HoldKey, error) {
	text = strings.Trim(text, " \t\r\n\"'\uFEFF")
	if text == "" {
		return HoldKey{}, &InvalidError{Field: "key", Problem: "is empty"}
	}
	token, encoded, _ := strings.Cut(text, ".")
	data, _ := base64.RawURLEncoding.DecodeString(encoded) // the comparison below detects any error
	if parts := strings.Split(string(data[:max(0, len(data)-crc32.Size)]), keySeparator); len(parts) == 4 {
		k := HoldKey{queued: parts[0] == keyQueued, engine: parts[1], id: parts[2], name: parts[3]}
		k.token, _ = strconv.ParseUint(token, 10, 64)
		if k.String() == text && validateName(k.name) == nil {
			return k, nil
		}
	}
	return HoldKey{}, &InvalidError{Field: "key", Problem: "is not the key of a detached hold, or is incomplete"}
}

// MarshalText implements [encoding.TextMarshaler].
func (k HoldKey) MarshalText() ([]byte, error) { return []byte(k.String()), nil }

// UnmarshalText implements [encoding.TextUnmarshaler], with the rules of [ParseHoldKey].
func (k *HoldKey) UnmarshalText(text []byte) (err error) {
	*k, err = ParseHoldKey(string(text))
	return err
}
