package cmdline

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"unicode/utf8"

	"github.com/spf13/pflag"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/operate"
)

// maxInputSize limits the bytes read from standard input. A register's own limit is lower.
const maxInputSize = 1 << 20

// AddTextFlag adds --text. what names the value in the flag's help.
func AddTextFlag(flags *pflag.FlagSet, text *bool, what string) {
	flags.BoolVar(text, "text", false, "store "+what+" as a string, even if it is valid JSON")
}

// ReadValue returns arg as JSON, or standard input if arg is "-". Unless text is set, it removes the line ending from a
// single line of input, so that the result is the same as for an argument.
func ReadValue(env *cmdutil.Env, arg string, text bool) (json.RawMessage, error) {
	data, err := readInput(env, arg)
	if err != nil {
		return nil, err
	}
	if arg == "-" && !text {
		data = trimSingleLine(data)
	}
	return ParseValue(data, text)
}

// ReadItem is like ReadValue, but keeps the line ending, because a worker may read its item line by line.
func ReadItem(env *cmdutil.Env, arg string, text bool) (json.RawMessage, error) {
	data, err := readInput(env, arg)
	if err != nil {
		return nil, err
	}
	return ParseValue(data, text)
}

func readInput(env *cmdutil.Env, arg string) ([]byte, error) {
	if arg != "-" {
		return []byte(arg), nil
	}
	data, err := io.ReadAll(io.LimitReader(env.Stdin, maxInputSize+1))
	switch {
	case err != nil:
		return nil, fmt.Errorf("read the value: %w", err)
	case len(data) > maxInputSize:
		return nil, cmdutil.UsageErrorf("the value is longer than %d bytes", maxInputSize)
	}
	return data, nil
}

// trimSingleLine removes the line ending and the byte order mark from a single line. It returns multiple lines
// unchanged.
func trimSingleLine(data []byte) []byte {
	line, hadNewline := bytes.CutSuffix(data, []byte("\n"))
	if bytes.IndexByte(line, '\n') >= 0 {
		return data
	}
	if hadNewline {
		line = bytes.TrimSuffix(line, []byte("\r"))
	}
	return bytes.TrimPrefix(line, []byte(operate.ByteOrderMark))
}

// ParseValue is [operate.ParseValue] with a more helpful error for invalid UTF-8.
func ParseValue(data []byte, text bool) (json.RawMessage, error) {
	if !utf8.Valid(data) {
		return nil, encodingError(data)
	}
	return operate.ParseValue(data, text)
}

// encodingError returns a usage error that explains how to convert data to UTF-8.
func encodingError(data []byte) error {
	if bytes.HasPrefix(data, []byte("\xff\xfe")) || bytes.HasPrefix(data, []byte("\xfe\xff")) {
		return cmdutil.UsageErrorf("the value appears to be UTF-16, not UTF-8; convert it with: iconv -f UTF-16 -t UTF-8")
	}
	offset := 0
	for r, size := utf8.DecodeRune(data); r != utf8.RuneError || size > 1; r, size = utf8.DecodeRune(data[offset:]) {
		offset += size
	}
	return cmdutil.UsageErrorf("the value is not valid UTF-8 at byte %d; convert text with iconv -f LATIN1 -t UTF-8, or encode binary data with base64", offset+1)
}
