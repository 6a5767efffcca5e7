package termtext_test

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/text/termtext"
)

const jsonSpace = " \t\r\n"

// FuzzLayout checks that IndentJSON returns a prefix of json.Indent's output.
func FuzzLayout(f *testing.F) {
	for _, seed := range []string{
		`{"limit":20,"hosts":["a","b"],"none":[],"empty":{ }}`, ` [ 1 , "a\\\"]{,:", null ]`, `"\ud83d\ude00"`, `7`, ``, `}`, `]]]`, `"`, `"\`, `{"a":`,
		strings.Repeat("[", 200) + strings.Repeat("]", 200), "[\"\xff\",1e999]",
	} {
		f.Add([]byte(seed), 1000)
		f.Add([]byte(seed), 7)
	}
	f.Fuzz(func(t *testing.T, data []byte, limit int) {
		limit = min(max(limit, 0), 1<<16)
		got := termtext.IndentJSON(data, limit)
		require.LessOrEqual(t, len(got), limit)
		var all bytes.Buffer
		if len(data) > 1<<12 || json.Indent(&all, bytes.Trim(data, jsonSpace), "", "  ") != nil {
			return
		}
		require.Equal(t, string(all.Bytes()[:min(limit, all.Len())]), string(got))
	})
}

// FuzzPlain compares DisplayJSON with the result of decoding the whole string.
func FuzzPlain(f *testing.F) {
	for _, seed := range []string{
		`"10.0.0.1:80"`, `{"addr":"10.0.0.1"}`, `null`, ``, `"`, `"\`, `"\u`, `"a\"b\\"`, `"\ud83d\ude00 \n"`, "\"\xff\"", `7`,
		`"` + strings.Repeat(`\ud83d\ude00`, 30) + `"`, `"` + strings.Repeat(`日本`, 30) + `"`, `"x` + strings.Repeat(`\u0000`, 30) + `"`,
	} {
		f.Add([]byte(seed), 10)
		f.Add([]byte(seed), 1)
	}
	f.Fuzz(func(t *testing.T, data []byte, limit int) {
		limit = min(max(limit, 0), 1000)
		plain := termtext.DisplayJSON(data, limit)
		require.LessOrEqual(t, len(plain), 12*(limit+3))
		var text string
		switch {
		case !json.Valid(data) || len(bytes.Trim(data, jsonSpace)) < len(data):
			return
		case json.Unmarshal(data, &text) != nil:
			text = string(data)
		}
		first := func(text string) string {
			characters := []rune(text)
			return string(characters[:min(limit, len(characters))])
		}
		require.Equal(t, first(text), first(plain))
		require.Equal(t, utf8.RuneCountInString(text) > limit, utf8.RuneCountInString(plain) > limit, "truncation must be detectable")
	})
}

// FuzzEscape checks that Escape returns valid UTF-8 of bounded size, and that it is idempotent.
func FuzzEscape(f *testing.F) {
	for _, seed := range []string{"", "plain", "日本語", "\x1b[31mred", "a\xff\xfe\xe6\x97", "\U000e0041\u202e", "line\nbreak\t"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		escaped := termtext.Escape(text)
		require.True(t, utf8.ValidString(escaped))
		require.Equal(t, escaped, termtext.Escape(escaped))
		require.LessOrEqual(t, len(escaped), 4*len(text)+len(`\u0000`))
	})
}
