package operate

import (
	"bytes"
	"encoding/json"
	"strconv"
)

// ByteOrderMark is the mark that some editors write at the start of a UTF-8 file.
const ByteOrderMark = "\ufeff"

// ParseValue converts UTF-8 user input to a stored value, from which the input can be restored byte for byte: a JSON string
// without surrounding whitespace stands for its contents, and any other value for itself.
//
// Valid JSON is therefore used as is, without a byte order mark. The exceptions are a quoted string, which keeps its quotes, and
// a number that has an exponent or overflows a float64. Like any other input, and all input if text is true, they are encoded
// as a JSON string.
func ParseValue(data []byte, text bool) (json.RawMessage, error) {
	doc := bytes.TrimPrefix(data, []byte(ByteOrderMark))
	if !text && isDocument(doc) && (doc[0] != '"' || doc[len(doc)-1] != '"') {
		return doc, nil
	}
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(string(data))
	return bytes.TrimSuffix(b.Bytes(), []byte("\n")), err
}

// ParseDocument is like [ParseValue], for input that is meant as JSON, such as a line of JSON Lines. A quoted string stands for
// its contents.
func ParseDocument(data []byte) (json.RawMessage, error) {
	if doc := bytes.Trim(bytes.TrimPrefix(data, []byte(ByteOrderMark)), jsonSpace); isDocument(doc) && doc[0] == '"' {
		return doc, nil
	}
	return ParseValue(data, false)
}

const jsonSpace = " \t\r\n"

// isDocument reports whether data is safe to store as JSON.
func isDocument(data []byte) bool {
	doc := bytes.Trim(data, jsonSpace)
	return json.Valid(doc) && (doc[0] != '-' && (doc[0] < '0' || doc[0] > '9') || isPlainNumber(doc))
}

// isPlainNumber reports whether a JSON number is safe to store as a number. Input with an exponent is usually something
// else, such as the commit hash 7401e52, and other programs cannot parse a number that overflows a float64.
func isPlainNumber(number []byte) bool {
	_, err := strconv.ParseFloat(string(number), 64)
	return err == nil && !bytes.ContainsAny(number, "eE")
}
