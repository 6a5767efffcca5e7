package strictjson

// Unchecked is text that may not be valid JSON.
type Unchecked []byte

// A Decoder is like a json.Unmarshaler, but also checks the syntax of its input. Calling it directly saves the two passes
// that json.Unmarshal makes before it calls UnmarshalJSON.
type Decoder interface {
	DecodeJSON(Unchecked) error
}
