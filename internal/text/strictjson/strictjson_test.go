package strictjson_test

import (
	"encoding/json"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/text/strictjson"
)

func nested(levels int) string { return strings.Repeat("[", levels) + strings.Repeat("]", levels) }

func TestProblem(t *testing.T) {
	t.Parallel()
	for value, want := range map[string]string{
		`{"a": ["é", 1e999, null]}`:       "",
		"[\"a\xe9\"]":                     "is not valid UTF-8 at byte 3 of its JSON encoding",
		"\"\uFFFD\xe9\xe9\"":              "is not valid UTF-8 at byte 4 of its JSON encoding",
		nested(200):                       "",
		"[" + nested(199) + ",[]]":        "",
		`["` + nested(300) + `"]`:         "",
		nested(201):                       "is nested 201 levels deep; the maximum is 200",
		`{"a\"": ` + nested(9_000) + "}":  "is nested 9001 levels deep; the maximum is 200",
		strings.Repeat("[", 100_000):      "is nested 100000 levels deep; the maximum is 200",
		strings.Repeat("[],", 1000) + "1": "",
	} {
		require.Equal(t, want, strictjson.Problem([]byte(value)))
	}
}

func TestRepair(t *testing.T) {
	t.Parallel()
	deep := strings.Repeat(`{"a":`, 199)
	for value, want := range map[string]string{
		` { "a": ["é", 1e308, "\u003c", "\\", "\"", null, -0.5, true], "": {} } `: "",
		"{\"caf\xe9\": \"\xff\xfe\"}":                                                          "{\"caf\uFFFD\": \"\uFFFD\uFFFD\"}",
		`["\ud83d", "\uD83D\uDE00", "\\ud83d"]`:                                                `["` + "\uFFFD" + `", "😀", "\\ud83d"]`,
		`[1e999, -1E400, 1e-999, ` + strings.Repeat("9", 5000) + `]`:                           `["1e999", "-1E400", 1e-999, "` + strings.Repeat("9", 5000) + `"]`,
		deep + `{"b": 1}` + strings.Repeat("}", 199):                                           "",
		deep + `{"b": [1, "x"], "c": []}` + strings.Repeat("}", 199):                           deep + `{"b": "[1, \"x\"]", "c": "[]"}` + strings.Repeat("}", 199),
		nested(199)[:199] + "[[" + `"` + strings.Repeat("é", 1000) + `"]]` + nested(199)[199:]: nested(199)[:199] + `["[\"` + strings.Repeat("é", 127) + `…"]` + nested(199)[199:],
	} {
		if want == "" {
			want = value
		}
		require.Equal(t, want, string(strictjson.Repair(json.RawMessage(value))))
	}
}

// FuzzRepair checks that Repair returns portable JSON of bounded size, and that it is idempotent.
func FuzzRepair(f *testing.F) {
	for _, seed := range []string{
		`{"id":"JQ3RZ2","by":{"program":"app","pid":7},"at":"2026-03-01T12:00:00Z","value":{"rate":1.50}}`,
		"[\"caf\xe9\", 1e999, \"\\ud83d\"]", nested(201), strings.Repeat(`{"a":`, 300) + "1" + strings.Repeat("}", 300), `"\\\""`, " 1 ", "[1,]",
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, value []byte) {
		repaired := strictjson.Repair(value)
		problem := strictjson.Problem(value)
		if !json.Valid(value) {
			return // for invalid JSON, it is enough that both calls return
		}
		require.True(t, utf8.Valid(repaired))
		require.Empty(t, strictjson.Problem(repaired))
		require.LessOrEqual(t, len(repaired), 6*len(value))
		require.Equal(t, repaired, strictjson.Repair(repaired))
		var before, after any
		require.NoError(t, json.Unmarshal(repaired, &after))
		if problem == "" && json.Unmarshal(value, &before) == nil {
			require.Equal(t, before, after)
		}
	})
}
