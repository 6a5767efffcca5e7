package operate

import (
	"bytes"
	"encoding/json"
	"strconv"
)

// ByteOrderMark is the mark that some editors write at the start of a UTF-8 file.
const ByteOrderMark = "\ufeff"

// ParseValue converts UTF-8 user input to a register value. Valid JSON is used as is, except for numbers that
// have an exponent or overflow a float64. Any other input is encoded as a JSON string. If text is true, the
// input is always encoded as a string.
func ParseValue(data []byte, text bool) (json.RawMessage, error) {
	if doc := bytes.TrimPrefix(data, []byte(ByteOrderMark)); !text && json.Valid(doc) {
		doc = bytes.Trim(doc, " \t\r\n")
		if doc[0] != '-' && (doc[0] < '0' || doc[0] > '9') || isPlainNumber(doc) {
			return doc, nil
		}
		data = doc
	}
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(string(data))
	return bytes.TrimSuffix(b.Bytes(), []byte("\n")), err
}

// isPlainNumber reports whether a JSON number is safe to store as a number. Input with an exponent is usually something
// else, such as the commit hash 7401e52, and other programs cannot parse a number that overflows a float64.
func isPlainNumber(number []byte) bool {
	_, err := strconv.ParseFloat(string(number), 64)
	return err == nil && !bytes.ContainsAny(number, "eE")
}
