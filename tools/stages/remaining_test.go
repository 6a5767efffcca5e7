package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const remainingMakefile = `
test-unit:
	-@GOFLAGS= go test -json -vet=off -count 1 -short ./a ./b >"$$TEST_EVENTS.1.json"
remaining:
	@GOFLAGS= SKIP='^TestExcluded$$' go test -json -vet=off -count 1 -exec "$$REMAINING" ./a ./b >"$$TEST_EVENTS.1.json"
`

const testsOfA = `package a

import (
	"testing"

	"github.com/lockctl/lockctl/internal/testing/tier"
)

func TestShort(t *testing.T)       { t.Run("subtest", func(*testing.T) {}); t.Run("by design", (*testing.T).SkipNow) }
func TestShortPrefix(t *testing.T) { tier.Long(t) }
func TestExcluded(t *testing.T)    { tier.Long(t) }
func TestFlaky(t *testing.T)       { if testing.Short() { t.Fail() } }
func TestMixed(t *testing.T)       { t.Run("long", func(t *testing.T) { tier.Long(t) }) }
`

const testsOfB = `package b

import (
	"testing"

	"github.com/lockctl/lockctl/internal/testing/tier"
)

func TestShort(t *testing.T) { tier.Long(t) }
`

func TestRemainingSkipsOnlyCompleteTests(t *testing.T) {
	script, err := filepath.Abs("../remaining.sh")
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("REMAINING", "'"+script+"'")
	root := newProject(t)
	writeFiles(t, root, map[string]string{"Makefile": remainingMakefile, "a/a_test.go": testsOfA, "b/b_test.go": testsOfB})
	for targets, want := range map[string][]string{
		"test-unit remaining": {"a TestMixed", "a TestMixed/long", "a TestShortPrefix", "b TestShort"},
		"remaining":           {"a TestFlaky", "a TestMixed", "a TestMixed/long", "a TestShort", "a TestShort/subtest", "a TestShortPrefix", "b TestShort"},
	} {
		if err := run(root, strings.Fields(targets), t.Output()); err != nil {
			t.Fatal(err)
		}
		events, err := os.ReadFile(filepath.Join(root, "bin", "test", "remaining.1.json"))
		if err != nil {
			t.Fatal(err)
		}
		var passed []string
		for _, r := range parseEvents(events) {
			if r.test != "" && r.action == "pass" {
				passed = append(passed, r.name())
			}
		}
		slices.Sort(passed)
		if !slices.Equal(passed, want) {
			t.Errorf("%s: these tests passed: %q, want %q", targets, passed, want)
		}
	}
}
