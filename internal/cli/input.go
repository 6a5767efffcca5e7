package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"unicode/utf8"

	"github.com/spf13/pflag"

	"github.com/lockctl/lockctl/internal/cli/cmdutil"
	"github.com/lockctl/lockctl/operate"
)

// mostInput bounds what is read from standard input; a register takes less.
const mostInput = 1 << 20

// addTextFlag is --text of a command that takes a value.
func addTextFlag(flags *pflag.FlagSet, text *bool, what string) {
	flags.BoolVar(text, "text", false, "store "+what+" verbatim as a string, even if it is valid JSON")
}

// readValue is the JSON of an argument, or of standard input for "-". A single line from there
// has no line break, as if it had been an argument.
func readValue(env *cmdutil.Env, arg string, text bool) (json.RawMessage, error) {
	data, err := readInput(env, arg)
	if err != nil {
		return nil, err
	}
	if arg == "-" && !text {
		data = withoutBreak(data)
	}
	return parseValue(data, text)
}

// readItem is readValue for a queue. A worker may read its item line by line, so that a text from
// standard input keeps its line break.
func readItem(env *cmdutil.Env, arg string, text bool) (json.RawMessage, error) {
	data, err := readInput(env, arg)
	if err != nil {
		return nil, err
	}
	return parseValue(data, text)
}

func readInput(env *cmdutil.Env, arg string) ([]byte, error) {
	if arg != "-" {
		return []byte(arg), nil
	}
	data, err := io.ReadAll(io.LimitReader(env.Stdin, mostInput+1))
	switch {
	case err != nil:
		return nil, fmt.Errorf("read the value: %w", err)
	case len(data) > mostInput:
		return nil, cmdutil.UsageErrorf("the value is longer than %d bytes", mostInput)
	}
	return data, nil
}

// withoutBreak is a single line without what is around it. More than one line stay as they are.
func withoutBreak(data []byte) []byte {
	line, ended := bytes.CutSuffix(data, []byte("\n"))
	if bytes.IndexByte(line, '\n') >= 0 {
		return data
	}
	if ended {
		line = bytes.TrimSuffix(line, []byte("\r"))
	}
	return bytes.TrimPrefix(line, []byte(operate.ByteOrderMark))
}

// parseValue is a value as JSON, see operate.ParseValue.
func parseValue(data []byte, text bool) (json.RawMessage, error) {
	if !utf8.Valid(data) {
		return nil, notUTF8(data)
	}
	return operate.ParseValue(data, text)
}

// notUTF8 says what to do about a value in another encoding.
func notUTF8(data []byte) error {
	if bytes.HasPrefix(data, []byte("\xff\xfe")) || bytes.HasPrefix(data, []byte("\xfe\xff")) {
		return cmdutil.UsageErrorf("the value appears to be UTF-16, not UTF-8; convert it with: iconv -f UTF-16 -t UTF-8")
	}
	at := 0
	for r, size := utf8.DecodeRune(data); r != utf8.RuneError || size > 1; r, size = utf8.DecodeRune(data[at:]) {
		at += size
	}
	return cmdutil.UsageErrorf("the value is not valid UTF-8 at byte %d; convert text with iconv -f LATIN1 -t UTF-8, or encode binary data with base64", at+1)
}
