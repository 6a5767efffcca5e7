package strictjson_test

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/text/strictjson"
)

type embedded struct{ Name string }

type document struct {
	embedded
	Lines   []*string
	Fields  map[string]any
	Raw     json.RawMessage
	Binary  []byte
	Ignored string `json:"-"`
	private string
}

type cycle struct{ Next *cycle }

func (*cycle) MarshalJSON() ([]byte, error) { return []byte(`"\ufffd"`), nil }

func TestAlteredString(t *testing.T) {
	const bad = "M\xfcller"
	loop := &cycle{}
	loop.Next = loop
	for _, c := range []struct {
		value any
		want  string
	}{
		{bad, "is not valid UTF-8;"},
		{document{embedded: embedded{bad}}, "in .embedded.Name;"},
		{&document{Lines: []*string{nil, new("ok"), new(bad)}}, "in .Lines[2];"},
		{document{Fields: map[string]any{bad: 1}}, "in .Fields[key];"},
		{document{Fields: map[string]any{"a": [1]string{bad}}}, "in .Fields[…][0];"},
		{nil, ""},
		{"M\ufffdller", ""},
		{`\ufffd`, ""},
		{document{Raw: json.RawMessage(`"\ufffd"`), Binary: []byte(bad), Ignored: bad, private: bad}, ""},
		{loop, ""},
	} {
		encoded, err := json.Marshal(c.value)
		require.NoError(t, err)
		if problem := strictjson.AlteredString(c.value, encoded); c.want == "" {
			require.Empty(t, problem, "%s", encoded)
		} else {
			require.Contains(t, problem, c.want)
		}
	}
}
