package recipes

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/lockctl/lockctl/internal/text/strictjson"
)

// marshal is like json.Marshal, but does not escape "<", ">" and "&".
func marshal(value any) ([]byte, error) {
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(value)
	return bytes.TrimSuffix(b.Bytes(), []byte("\n")), err
}

// A rawEncoder produces its own JSON. A json.Marshaler would not do, because encoding/json compacts its output.
type rawEncoder interface{ encodeRaw() json.RawMessage }

// encodeValue encodes a caller's value for storage. It rejects a value that encoding would alter, and JSON that strict parsers
// could not read.
func encodeValue(field string, value any, limit int) (json.RawMessage, error) {
	data, err := encodeLimited(field, value, limit)
	if err != nil {
		return nil, err
	}
	if problem := cmp.Or(strictjson.Problem(data), strictjson.AlteredString(value, data)); problem != "" {
		return nil, &InvalidError{Field: field, Problem: problem}
	}
	return data, nil
}

// encodeLimited encodes a caller's value as JSON of at most limit bytes. A json.RawMessage may be signed, so its
// exact bytes are preserved unless it fits only when compacted.
func encodeLimited(field string, value any, limit int) (json.RawMessage, error) {
	data, err := marshal(value)
	switch {
	case err != nil:
		return nil, &InvalidError{Field: field, Problem: "cannot be encoded as JSON: " + err.Error()}
	case len(data) > limit:
		return nil, &InvalidError{Field: field, Problem: fmt.Sprintf("is %d bytes as JSON; the maximum is %d", len(data), limit)}
	}
	var raw json.RawMessage
	switch v := value.(type) {
	case json.RawMessage:
		raw = bytes.Clone(v)
	case rawEncoder:
		raw = v.encodeRaw()
	}
	if raw != nil && len(raw) <= limit {
		return raw, nil
	}
	return data, nil
}

// decodeValue decodes a stored value into a caller's type. If the value is a string and the type is not, it decodes
// the JSON inside the string. The CLI stores values such as 1e3 as strings in order to preserve their exact bytes.
func decodeValue(data json.RawMessage, into any) error {
	if raw, ok := into.(*json.RawMessage); ok && len(data) > 0 { // json.Unmarshal would trim it
		*raw = bytes.Clone(data)
		return nil
	}
	err := json.Unmarshal(data, into)
	text := ""
	if err == nil || json.Unmarshal(data, &text) != nil || text == "null" || json.Unmarshal([]byte(text), into) != nil {
		return err
	}
	return nil
}

// jsonSpace contains the whitespace characters of JSON.
const jsonSpace = " \t\r\n"

// appendRawField adds a field to the end of an encoded JSON object, without re-encoding the value.
func appendRawField(object []byte, field string, value json.RawMessage) []byte {
	if value == nil {
		value = json.RawMessage("null")
	}
	return slices.Concat(bytes.TrimSuffix(object, []byte("}")), []byte(`,"`+field+`":`), value, []byte("}"))
}

// untrimmedValue returns the field "value" that appendRawField added to object, with the whitespace around it. trimmed is that
// field according to json.Unmarshal, and is also the result if another program wrote the object.
func untrimmedValue(object []byte, trimmed json.RawMessage) json.RawMessage {
	body, _ := bytes.CutSuffix(object, []byte("}"))
	before, found := bytes.CutSuffix(bytes.TrimRight(body, jsonSpace), trimmed)
	before = bytes.TrimRight(before, jsonSpace)
	if !found || len(body)-len(before) == len(trimmed) || !bytes.HasSuffix(before, []byte(`,"value":`)) {
		return trimmed
	}
	return bytes.Clone(body[len(before):])
}

// compactJSON prepares a stored value for display: it repairs what strict parsers would reject and removes
// whitespace.
func compactJSON(value json.RawMessage) json.RawMessage {
	value = strictjson.Repair(value)
	var b bytes.Buffer
	if !bytes.ContainsAny(value, jsonSpace) || json.Compact(&b, value) != nil {
		return value
	}
	return b.Bytes()
}
