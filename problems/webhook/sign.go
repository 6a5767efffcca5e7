package webhook

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"net/http"
	"strconv"
	"time"
)

// The headers of a signed request.
const (
	// TimestampHeader has when it was signed, in seconds since 1970.
	TimestampHeader = "Lockctl-Timestamp"
	// SignatureHeader has "sha256=", and in hexadecimal the HMAC-SHA256 of the timestamp, a "." and the body.
	SignatureHeader = "Lockctl-Signature"
)

// MaxAge is how old, or how far ahead, a signature may be for Verify.
const MaxAge = 5 * time.Minute

// ErrSignature is the error of a request that the sender has not signed with the secret, or not just now.
var ErrSignature = errors.New("missing, invalid or expired signature")

// Verify checks the signature of a request whose body was read. It returns nil or ErrSignature.
func Verify(header http.Header, body []byte, secret string) error {
	timestamp := header.Get(TimestampHeader)
	seconds, err := strconv.ParseInt(timestamp, 10, 64)
	age := time.Since(time.Unix(seconds, 0))
	if err != nil || secret == "" || age > MaxAge || age < -MaxAge ||
		!hmac.Equal([]byte(header.Get(SignatureHeader)), []byte(signature(secret, timestamp, body))) {
		return ErrSignature
	}
	return nil
}

func signature(secret, timestamp string, body []byte) string {
	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write([]byte(timestamp + "."))
	mac.Write(body)
	return "sha256=" + hex.EncodeToString(mac.Sum(nil))
}

// sign adds the headers to a request.
func sign(header http.Header, body []byte, secret string) {
	timestamp := strconv.FormatInt(time.Now().Unix(), 10)
	header.Set(TimestampHeader, timestamp)
	header.Set(SignatureHeader, signature(secret, timestamp, body))
}
