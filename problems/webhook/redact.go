package webhook

import (
	"encoding/base64"
	"html"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/lockctl/lockctl/internal/text/lazyregexp"
)

const (
	// minEmbedded is the length from which a secret is also redacted inside a longer word. A shorter one, such as the
	// "1" in "v=1", would make the text unreadable.
	minEmbedded = 4
	// maxEncodings is the number of nested encodings that cannot hide a secret.
	maxEncodings = 3
)

// publicSegments are the fixed path segments of common receivers, whose error messages use the same words.
var publicSegments = []string{"api", "v1", "v2", "alerts", "hook", "hooks", "webhook", "webhooks", "services"}

// A redactor holds the secrets of a request, and removes them from a receiver's text, which often quotes the request.
type redactor []string

func newRedactor(u *url.URL, header http.Header, key string) redactor {
	password, _ := u.User.Password()
	secrets := redactor{u.User.Username(), password, strings.TrimSpace(key), header.Get(SignatureHeader), u.RawQuery}
	if u.User != nil {
		secrets = append(secrets, base64.StdEncoding.EncodeToString([]byte(u.User.Username()+":"+password)))
	}
	if len(u.Path) > len("/") {
		secrets = append(secrets, u.Path)
	}
	for segment := range strings.SplitSeq(u.Path, "/") {
		if !slices.Contains(publicSegments, segment) {
			secrets = append(secrets, segment)
		}
	}
	for parameter := range strings.SplitSeq(u.RawQuery, "&") {
		name, value, _ := strings.Cut(parameter, "=")
		if strings.Trim(value, "=") == "" { // a bare token, possibly with base64 padding
			value = name
		}
		decoded, _ := url.QueryUnescape(value) // "" if the value is malformed
		secrets = append(secrets, value, decoded)
	}
	return slices.DeleteFunc(secrets, func(secret string) bool { return secret == "" })
}

// redact replaces the secrets in text, including those with percent-encoding, JSON escapes or HTML entities.
func (r redactor) redact(text string) string {
	hidden := make([]bool, len(text))
	decoded, offsets := text, make([]int, len(text)+1) // offsets maps positions in decoded to positions in text
	for i := range offsets {
		offsets[i] = i
	}
	for range maxEncodings + 1 {
		for _, secret := range r {
			for _, start := range occurrences(fold(decoded), fold(secret)) {
				for i := offsets[start]; i < offsets[start+len(secret)]; i++ {
					hidden[i] = true
				}
			}
		}
		decoded, offsets = decode(decoded, offsets)
	}
	var b strings.Builder
	for i := range hidden {
		if !hidden[i] {
			b.WriteByte(text[i])
		} else if i == 0 || !hidden[i-1] {
			b.WriteString("[redacted]")
		}
	}
	return b.String()
}

// fold removes the differences in ASCII case, and between a space and its form encoding. It preserves the length.
func fold(text string) string {
	b := []byte(text)
	for i, c := range b {
		if c == '+' {
			b[i] = ' '
		} else if 'A' <= c && c <= 'Z' {
			b[i] += 'a' - 'A'
		}
	}
	return string(b)
}

// occurrences returns the positions of a secret in text. Both are folded.
func occurrences(text, secret string) (starts []int) {
	inWord := func(i int) bool {
		return i >= 0 && i < len(text) && ('a' <= text[i] && text[i] <= 'z' || '0' <= text[i] && text[i] <= '9')
	}
	for i := range len(text) {
		if strings.HasPrefix(text[i:], secret) && (len(secret) >= minEmbedded || !inWord(i-1) && !inWord(i+len(secret))) {
			starts = append(starts, i)
		}
	}
	return starts
}

var escapeSequence = lazyregexp.New(`%[[:xdigit:]]{2}|\\u[[:xdigit:]]{4}|\\[/"\\]|&#?\w{1,8};`)

// decode removes one layer of escape sequences from text. It also translates offsets, which has an element for each
// byte of text and one for its end.
func decode(text string, offsets []int) (string, []int) {
	var b strings.Builder
	var translated []int
	done := 0
	for _, match := range escapeSequence().FindAllStringIndex(text, -1) {
		plain := unescape(text[match[0]:match[1]])
		b.WriteString(text[done:match[0]] + plain)
		translated = append(translated, offsets[done:match[0]]...)
		for i := range len(plain) {
			translated = append(translated, offsets[min(match[0]+i, match[1])])
		}
		done = match[1]
	}
	return b.String() + text[done:], append(translated, offsets[done:]...)
}

// unescape decodes a match of escapeSequence.
func unescape(sequence string) string {
	code, _ := strconv.ParseUint(strings.TrimLeft(sequence, `%\u`), 16, 16) // used only if the digits are hexadecimal
	switch {
	case sequence[0] == '%':
		return string([]byte{byte(code)})
	case sequence[0] == '&':
		return html.UnescapeString(sequence)
	case sequence[1] == 'u':
		return string(rune(code))
	}
	return sequence[1:]
}
