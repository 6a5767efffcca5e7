package main

import (
	"maps"
	"slices"
	"strings"
	"testing"
)

// expect checks that each problem contains the corresponding text.
func expect(t *testing.T, problems, want []string) {
	t.Helper()
	if !slices.EqualFunc(problems, want, strings.Contains) {
		t.Errorf("got %q, want %q", problems, want)
	}
}

func TestUnexplained(t *testing.T) {
	const graph = `main a@v1.0.0
main c@v1.1.0
a@v1.0.0 b@v1.0.0
a@v1.0.0 go@1.26.0
b@v1.0.0 c@v1.0.0
b@v1.1.0 c@v1.1.0
c@v1.1.0 b@v1.1.0
`
	for name, test := range map[string]struct {
		required, floors versions
		want             []string
	}{
		"minimal":              {},
		"raised floor":         {required: versions{"a": "v1.1.0"}, want: []string{"a v1.1.0, but its floor is v1.0.0"}},
		"lowered floor":        {required: versions{"a": "v0.9.0"}, want: []string{"a v0.9.0, but its floor is v1.0.0"}},
		"raised indirect":      {required: versions{"c": "v1.1.0"}, want: []string{"c v1.1.0, which no floor needs"}},
		"raised cycle":         {required: versions{"b": "v1.1.0", "c": "v1.1.0"}, want: []string{"b v1.1.0, which", "c v1.1.0, which"}},
		"explained cycle":      {required: versions{"b": "v1.1.0", "c": "v1.1.0"}, floors: versions{"b": "v1.1.0"}},
		"raised go directive":  {required: versions{"go": "1.27.0"}, want: []string{"go 1.27.0, which"}},
		"new module":           {required: versions{"d": "v1.0.0"}, want: []string{"d v1.0.0, which"}},
		"floor without module": {floors: versions{"d": "v1.0.0"}, want: []string{"does not require d"}},
	} {
		t.Run(name, func(t *testing.T) {
			required, floors := versions{"go": "1.26.0", "a": "v1.0.0", "b": "v1.0.0", "c": "v1.0.0"}, versions{"a": "v1.0.0"}
			maps.Copy(required, test.required)
			maps.Copy(floors, test.floors)
			expect(t, unexplained(required, floors, graph), test.want)
		})
	}
}

func TestOutdated(t *testing.T) {
	required := versions{"go": "1.26.2", "a": "v1.9.0", "b": "v0.0.0-20260102000000-aaaaaaaaaaaa"}
	for name, test := range map[string]struct {
		current versions
		want    []string
	}{
		"equal":                {current: required},
		"newer":                {current: versions{"go": "1.26.10", "a": "v1.10.0", "b": "v0.1.0"}},
		"other modules":        {current: versions{"c": "v0.1.0"}},
		"older":                {versions{"a": "v1.8.9"}, []string{"current.mod a@v1.9.0"}},
		"older pseudo-version": {versions{"b": "v0.0.0-20260101000000-bbbbbbbbbbbb"}, []string{"current.mod b@"}},
		"older go directive":   {versions{"go": "1.26.0"}, []string{"current.mod go@1.26.2"}},
	} {
		t.Run(name, func(t *testing.T) { expect(t, outdated(test.current, required), test.want) })
	}
}

func TestParsePolicy(t *testing.T) {
	p, err := parsePolicy("# comment\n\na v1.0.0 has an API\naccept GO-1 not triggered\n")
	if err != nil || !maps.Equal(p.floors, versions{"a": "v1.0.0"}) || !slices.Equal(p.accepted, []string{"GO-1"}) {
		t.Errorf("got %v, %v", p, err)
	}
	for _, text := range []string{"a v1.0.0", "accept GO-1", "a v1.0.0 reason\na v1.1.0 reason"} {
		if _, err := parsePolicy(text); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}

func TestCalled(t *testing.T) {
	const report = `{"config": {}}
{"finding": {"osv": "GO-1", "fixed_version": "v1.1.0", "trace": [{"module": "a", "version": "v1.0.0", "package": "a"}]}}
{"finding": {"osv": "GO-2", "fixed_version": "v1.2.0", "trace": [{"module": "a", "version": "v1.0.0", "function": "F"}, {"module": "main"}]}}
{"finding": {"osv": "GO-2", "fixed_version": "v1.2.0", "trace": [{"module": "a", "version": "v1.0.0", "function": "G"}]}}
{"finding": {"osv": "GO-3", "trace": [{"module": "stdlib", "version": "v1.26.0", "function": "F"}]}}
`
	for ignored, want := range map[string][]string{
		"":       {"a v1.0.0 has the vulnerability GO-2: upgrade to v1.2.0", "GO-3: no version fixes it"},
		"GO-2":   {"GO-3"},
		"stdlib": {"GO-2"},
	} {
		found, err := called([]byte(report), strings.Fields(ignored))
		if err != nil {
			t.Fatal(err)
		}
		expect(t, found, want)
	}
	if _, err := called([]byte(`{"finding": `), nil); err == nil {
		t.Error("truncated output was accepted")
	}
}
