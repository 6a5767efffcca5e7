package recipes

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/text/strictjson"
)

type selfDecoding map[string]any

func (d *selfDecoding) DecodeJSON(data strictjson.Unchecked) error { return json.Unmarshal(data, d) }

// The shortcut for a strictjson.Decoder must not change the result.
func TestDecodeEnvelopeShortcut(t *testing.T) {
	for _, data := range []string{
		`{"id":"a","value":{"n":1,"value":2}}`, `{"value":{"n":1,"value":{}},"id":"a"}`, `{"id":"a","value":{"n":1},"more":{}}`,
		`{"by":{"pid":1,"value":{}},"value":{"n":1}}`, `{"id":"a","value":{"n":1},"value":{"m":1}}`, `{"id":"a","value":"{}"}`,
		`{"id":"a","value":{"n":1}`, `{"id":"a","value":1}`, `{"id":"a"}`, `{"id":"a"`, `{,"value":{}}`, ``,
	} {
		var want map[string]any
		var got selfDecoding
		wantEnv, wantErr := decodeEnvelope([]byte(data), &want)
		gotEnv, gotErr := decodeEnvelope([]byte(data), &got)
		require.Equal(t, wantErr == nil, gotErr == nil, data)
		require.Equal(t, wantEnv, gotEnv, data)
		require.Equal(t, selfDecoding(want), got, data)
	}
}
