package cmdline

import (
	"encoding/json"
	"errors"
	"os"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/operate"
)

func TestReadValueDistinguishesNumbersFromText(t *testing.T) {
	t.Parallel()
	env := &cmdutil.Env{}
	for _, number := range []string{"0", "-5", "20", "12345678", "1.5", "1.10", "-0.25", "1766213213123456789", " 7 "} {
		value, err := ReadValue(env, number, false)
		require.NoError(t, err)
		require.Equal(t, number, string(value))
	}
	for _, text := range []string{"7401e52", "83e2010", "1E5", "0041234", "1e999", "+1", ".5"} {
		value, err := ReadValue(env, text, false)
		require.NoError(t, err)
		require.Equal(t, `"`+text+`"`, string(value))
	}
}

func TestReadValue(t *testing.T) {
	t.Parallel()
	const bom = "\ufeff"
	for _, c := range []struct{ input, value, item, text string }{ // results of ReadValue, ReadItem, and both with --text
		{"", `""`, `""`, `""`},
		{"hello\n", `"hello"`, `"hello\n"`, `"hello\n"`},
		{"7401e52\n", `"7401e52"`, `"7401e52\n"`, `"7401e52\n"`},
		{bom + "hello\r\n", `"hello"`, `"` + bom + `hello\r\n"`, `"` + bom + `hello\r\n"`},
		{"two\nlines\n", `"two\nlines\n"`, `"two\nlines\n"`, `"two\nlines\n"`},
		{bom + "{\r\n \"a\": \"<\"}\r\n", "{\r\n \"a\": \"<\"}\r\n", "{\r\n \"a\": \"<\"}\r\n", `"` + bom + `{\r\n \"a\": \"<\"}\r\n"`},
	} {
		read := func(f func(*cmdutil.Env, string, bool) (json.RawMessage, error), text bool) string {
			input, pipe, err := os.Pipe()
			require.NoError(t, err)
			defer input.Close()
			_, err = pipe.WriteString(c.input)
			require.NoError(t, errors.Join(err, pipe.Close()))
			value, err := f(&cmdutil.Env{Stdin: input}, "-", text)
			require.NoError(t, err)
			return string(value)
		}
		require.Equal(t, c.value, read(ReadValue, false))
		require.Equal(t, c.item, read(ReadItem, false))
		require.Equal(t, c.text, read(ReadValue, true))
		require.Equal(t, c.text, read(ReadItem, true))
	}
	for _, text := range []bool{false, true} {
		_, err := ReadValue(&cmdutil.Env{}, "Gr\xf6\xdfe", text)
		require.Equal(t, cmdutil.ExitUsage, cmdutil.ExitCode(err))
	}
}

// FuzzReadValue checks that any UTF-8 input is converted to valid JSON without losing data.
func FuzzReadValue(f *testing.F) {
	for _, seed := range []string{
		"20", "1.50", "7401e52", "-", `"quoted"`, "\"quoted\"\n", " 1e3 ", "hosts\r\n", " {\"a\": [1, null]}\n", "\ufeff{}", "\ufefftext", "M\xfcller", `{"name": "M` + "\xfc" + `ller"}`,
		"\xff\xfeh\x00i\x00", "\x00", `"\ud800"`, "null", "", strings.Repeat("9", 400), strings.Repeat("[", 300) + strings.Repeat("]", 300), "a\u2028<&>",
	} {
		f.Add([]byte(seed), false)
		f.Add([]byte(seed), true)
	}
	f.Fuzz(func(t *testing.T, data []byte, text bool) {
		value, err := ParseValue(data, text)
		if err != nil {
			require.False(t, utf8.Valid(data))
			require.NotContains(t, err.Error(), "\n")
			return
		}
		require.True(t, utf8.Valid(value) && json.Valid(value), "%q", value)
		if plain := output.PlainValue(value); text || plain != strings.TrimPrefix(string(data), operate.ByteOrderMark) {
			require.Equal(t, string(data), plain)
		}
	})
}
