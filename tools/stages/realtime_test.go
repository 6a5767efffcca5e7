package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const realTimeMakefile = `
short:
	@./tools/tests.sh -short ./a
plain:
	@./tools/tests.sh -skip '^TestRenamed$$' ./a
again:
	@./tools/tests.sh -run '^TestDeadline$$' github.com/lockctl/lockctl/a
tagged:
	@./tools/tests.sh -tags=other -run '^TestDeadline$$' ./a
renamed:
	@./tools/tests.sh -run '^TestRenamed$$' ./a
failing:
	@./tools/tests.sh -tags=failing -run '^TestDeadline$$' ./a
`

// realTimeTests log each test that gets past tier.RealTime, with the build tags.
const realTimeTests = `package a

import (
	"fmt"
	"os"
	"runtime/debug"
	"testing"
	"testing/synctest"

	"github.com/lockctl/lockctl/internal/testing/tier"
)

func ran(t *testing.T) {
	name := t.Name()
	info, _ := debug.ReadBuildInfo()
	for _, s := range info.Settings {
		if s.Key == "-tags" {
			name += "+" + s.Value
		}
	}
	log, _ := os.OpenFile("../ran", os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	defer log.Close()
	fmt.Fprintln(log, name)
	if name == "TestDeadline+failing" {
		t.Fail()
	}
}

func TestDeadline(t *testing.T)      { tier.RealTime(t); ran(t) }
func TestDeadlineQuiet(t *testing.T) { ran(t) }
func TestSimulated(t *testing.T)     { synctest.Test(t, func(t *testing.T) { tier.RealTime(t); ran(t) }) }
func TestRenamed(t *testing.T)       { t.Run(fmt.Sprint(os.Getpid()), func(t *testing.T) { tier.RealTime(t) }) }

func TestSuite(t *testing.T) {
	t.Run("a|b/(c", func(t *testing.T) { tier.RealTime(t); ran(t) })
	t.Run("a", ran)
}
`

// newRealTimeProject returns a project whose targets use the real tests.sh.
func newRealTimeProject(t *testing.T) string {
	t.Helper()
	script, err := filepath.Abs("../tests.sh")
	if err != nil {
		t.Fatal(err)
	}
	root := newProject(t)
	writeFiles(t, root, map[string]string{
		"Makefile": realTimeMakefile, "a/a_test.go": realTimeTests, "tools/tests.sh": "#!/bin/sh\nexec '" + script + "' \"$@\"\n",
	})
	if err := os.Chmod(filepath.Join(root, "tools", "tests.sh"), 0o700); err != nil {
		t.Fatal(err)
	}
	return root
}

func TestRealTimeTestsRunLastAndOnce(t *testing.T) {
	root := newRealTimeProject(t)
	quiet := []string{"TestDeadlineQuiet", "TestSimulated", "TestSuite/a"}
	for targets, want := range map[string][]string{
		"short":              quiet,
		"again tagged plain": append(quiet, "TestDeadline+other", "TestDeadline", "TestSuite/a|b/(c"),
	} {
		writeFiles(t, root, map[string]string{"ran": ""})
		if err := run(root, strings.Fields(targets), t.Output()); err != nil {
			t.Fatal(err)
		}
		log, err := os.ReadFile(filepath.Join(root, "ran"))
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Fields(string(log)); !slices.Equal(got, want) {
			t.Errorf("%s: these tests ran: %q, want %q", targets, got, want)
		}
	}
}

func TestRealTimeStageFails(t *testing.T) {
	root := newRealTimeProject(t)
	for target, want := range map[string]string{
		"renamed": "a: the deferred test TestRenamed/",
		"failing": "Failed:\n  a TestDeadline\n",
	} {
		var out strings.Builder
		err := run(root, []string{target}, &out)
		if err == nil || err.Error() != "failed: the real-time tests" || !strings.Contains(out.String(), want) {
			t.Errorf("%s: run returned %v, and printed no %q in:\n%s", target, err, want, &out)
		}
	}
}
