package recipes

import (
	"bytes"
	"encoding/json"
	"fmt"

	"github.com/lockctl/lockctl/internal/strictjson"
)

// marshal is json.Marshal that leaves "<", ">" and "&" as they are.
func marshal(value any) ([]byte, error) {
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(value)
	return bytes.TrimSuffix(b.Bytes(), []byte("\n")), err
}

// A verbatim value writes its JSON itself, because an encoder would shorten what is in it.
type verbatim interface{ verbatim() json.RawMessage }

// encodeValue is a caller's new value as it is stored, which every reader of JSON is to take.
func encodeValue(field string, value any, most int) (json.RawMessage, error) {
	data, err := encodeAny(field, value, most)
	if err != nil {
		return nil, err
	}
	if problem := strictjson.Problem(data); problem != "" {
		return nil, &InvalidError{Field: field, Problem: problem}
	}
	return data, nil
}

// encodeAny is a caller's value as JSON of at most so many bytes. A json.RawMessage keeps its own bytes, which
// may have been signed, unless only its shortest form is small enough.
func encodeAny(field string, value any, most int) (json.RawMessage, error) {
	data, err := marshal(value)
	switch {
	case err != nil:
		return nil, &InvalidError{Field: field, Problem: "cannot be encoded as JSON: " + err.Error()}
	case len(data) > most:
		return nil, &InvalidError{Field: field, Problem: fmt.Sprintf("is %d bytes as JSON; the maximum is %d", len(data), most)}
	}
	var given json.RawMessage
	switch v := value.(type) {
	case json.RawMessage:
		given = bytes.Clone(bytes.Trim(v, jsonSpace))
	case verbatim:
		given = v.verbatim()
	}
	if given != nil && len(given) <= most {
		return given, nil
	}
	return data, nil
}

// decodeValue reads a stored value as a caller's type. Where the value is a string and the type is not, the
// JSON in the string counts: lockctl stores 1e3 as a string, and all that must keep its bytes.
func decodeValue(data json.RawMessage, into any) error {
	err := json.Unmarshal(data, into)
	text := ""
	if err == nil || json.Unmarshal(data, &text) != nil || text == "null" || json.Unmarshal([]byte(text), into) != nil {
		return err
	}
	return nil
}

// jsonSpace is what JSON can have between its parts.
const jsonSpace = " \t\r\n"

// withLast is an encoded object with one more field, whose value keeps its bytes.
func withLast(object []byte, field string, value json.RawMessage) []byte {
	if value == nil {
		value = json.RawMessage("null")
	}
	return fmt.Appendf(bytes.TrimSuffix(object, []byte("}")), `,%q:%s}`, field, value)
}

// shortest is a value for those who look at it from outside: one that every reader takes, without the space
// between its parts.
func shortest(value json.RawMessage) json.RawMessage {
	value = strictjson.Repair(value)
	var b bytes.Buffer
	if !bytes.ContainsAny(value, jsonSpace) || json.Compact(&b, value) != nil {
		return value
	}
	return b.Bytes()
}
