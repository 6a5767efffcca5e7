package compat_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// A report is the output of the program in testdata/writer, which documents the fields.
type report struct {
	Observed map[string]json.RawMessage
	Issued   map[string]string
}

// write runs a release's writer until it exits.
func write(t *testing.T, writer string, args ...string) (r report) {
	t.Helper()
	require.NoError(t, json.Unmarshal([]byte(output(t, exec.CommandContext(testwait.Context(t), writer, args...))), &r))
	require.NotEmpty(t, r.Observed)
	return r
}

// A reader repeats one of the writer's observations with the working tree. If the API changes, the reader converts its
// result to the shape that the releases returned.
type reader func() (any, error)

// requireSame checks that the working tree reads everything that the release read.
func (r report) requireSame(t *testing.T, readers map[string]reader) {
	t.Helper()
	for name, observed := range r.Observed {
		require.Contains(t, readers, name)
		value, err := readers[name]()
		require.NoError(t, err, name)
		released := decode(observed)
		require.NotEmpty(t, released, "the release has stored no %s", name)
		for _, difference := range differences(name, released, decode(must(json.Marshal(value)))) {
			t.Error(difference)
		}
	}
	if t.Failed() {
		t.FailNow()
	}
}

func decode(text []byte) (value any) {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber() // fencing tokens can exceed 2^53
	if err := decoder.Decode(&value); err != nil {
		panic(err)
	}
	return value
}

// differences describes where current lacks or changes a part of released. Objects may have gained fields, but arrays
// must have the same elements in the same order. Only the first difference within an array is reported.
func differences(path string, released, current any) (found []string) {
	switch released := released.(type) {
	case map[string]any:
		fields, _ := current.(map[string]any)
		for name, value := range released {
			found = append(found, differences(path+"."+name, value, fields[name])...)
		}
		return found
	case []any:
		elements, _ := current.([]any)
		if len(elements) != len(released) {
			return []string{fmt.Sprintf("%s has %d elements instead of %d", path, len(elements), len(released))}
		}
		for i := 0; i < len(released) && found == nil; i++ {
			found = differences(fmt.Sprintf("%s[%d]", path, i), released[i], elements[i])
		}
		return found
	}
	if released != current {
		return []string{fmt.Sprintf("%s is %#v instead of %#v", path, current, released)}
	}
	return nil
}

func TestDifferences(t *testing.T) {
	const released = `{"a": [{"b": 9007199254740993}, "c"], "d": null}`
	for current, want := range map[string][]string{
		released: nil,
		`{"a": [{"b": 9007199254740993, "new": 1}, "c"], "new": 2}`: nil,
		`{"a": [{"b": 9007199254740992}, "c"]}`:                     {`x.a[0].b is "9007199254740992" instead of "9007199254740993"`},
		`{"a": [{}, "c"]}`:                                          {`x.a[0].b is <nil> instead of "9007199254740993"`},
		`{"a": [{"b": 9007199254740993}, "c", "c"]}`:                {"x.a has 3 elements instead of 2"},
		`{"a": [{"b": 9007199254740993}, "c"], "d": true}`:          {"x.d is true instead of <nil>"},
		`null`: {"x.a has 0 elements instead of 2"},
	} {
		require.Equal(t, want, differences("x", decode([]byte(released)), decode([]byte(current))), current)
	}
}
