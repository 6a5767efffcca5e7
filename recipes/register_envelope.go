package recipes

import (
	"bytes"
	"encoding/json"
	"slices"
	"time"

	"github.com/lockctl/lockctl/internal/text/strictjson"
)

// envelope is the stored form of a register's value. ID is unique per write, so that a writer can recognize its own
// write after a lost reply.
type envelope struct {
	ID    string          `json:"id"`
	By    Owner           `json:"by"`
	At    time.Time       `json:"at"`
	Value json.RawMessage `json:"value,omitempty"` // see encode
}

// encode returns the stored form of e, preserving the exact bytes of its value.
func (e envelope) encode() []byte {
	value := e.Value
	e.Value = nil
	data, err := marshal(e)
	if err != nil { // strings and a time always encode
		panic(err)
	}
	return appendRawField(data, "value", value)
}

// decodeEnvelope decodes a stored register, and its value into a zero T.
func decodeEnvelope[T any](data []byte, value *T) (env envelope, err error) {
	if d, ok := any(value).(strictjson.Decoder); ok {
		if env, ok := splitEnvelope(data); ok && d.DecodeJSON(strictjson.Unchecked(env.Value)) == nil {
			return env, nil
		}
		*value = *new(T)
	}
	if err := json.Unmarshal(data, &env); err != nil {
		return envelope{}, err
	}
	env.Value = untrimmedValue(data, env.Value)
	return env, decodeValue(env.Value, value)
}

// splitEnvelope reverses encode without scanning the value. If other fields follow the value, env.Value is not valid JSON.
func splitEnvelope(data []byte) (env envelope, ok bool) {
	header, rest, _ := bytes.Cut(data, []byte(`,"value":`))
	if json.Unmarshal(append(slices.Clip(header), '}'), &env) != nil || env.ID == "" {
		return env, false
	}
	env.Value, ok = bytes.CutSuffix(rest, []byte("}"))
	return env, ok
}
