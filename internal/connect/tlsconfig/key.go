package tlsconfig

import (
	"bytes"
	"errors"
)

// ErrEncryptedKey is the problem with a URL whose client key cannot be decrypted. Its text continues a sentence whose
// subject is the URL.
var ErrEncryptedKey = errors.New("has an encrypted client key, in a format that is not supported: " +
	"decrypt it with openssl pkey -in KEY -out NEWKEY, and make the new file readable only by its owner")

// IsEncryptedPKCS8 reports whether PEM data contains an encrypted PKCS #8 key, which is what OpenSSL writes by default.
// Neither crypto/tls nor pgx can decrypt one.
func IsEncryptedPKCS8(pem []byte) bool {
	return bytes.Contains(pem, []byte("-----BEGIN ENCRYPTED PRIVATE KEY-----"))
}

// isEncrypted also detects the older format of RFC 1423.
func isEncrypted(pem []byte) bool {
	return IsEncryptedPKCS8(pem) || bytes.Contains(pem, []byte("Proc-Type: 4,ENCRYPTED"))
}
