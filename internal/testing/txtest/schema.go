package txtest

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
)

// A SchemaCase has the outcomes of three consecutive calls of a driver's Dial for one state of the schema.
//
// An outcome is "ok", "warning: TEXT", or the sentinels that the error matches followed by ": TEXT". TEXT is a part of the
// message. The sentinels are invalid, unavailable, denied, nostore and incomplete, in that order.
type SchemaCase struct {
	Setup    func(t *testing.T) (url string)
	Existing string // with Options.Existing
	Default  string // without it
	After    string // with it again, which shows what the second call has changed; empty if it is the same as Existing
}

// A SchemaDialer calls a driver's Dial with the given Options.Existing and Options.Warn.
type SchemaDialer func(ctx context.Context, url string, existing bool, warn func(string)) (*recipes.Client, error)

// RunSchemaCases checks the cases in parallel.
func RunSchemaCases(t *testing.T, dial SchemaDialer, cases map[string]SchemaCase) {
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			url := c.Setup(t)
			if c.After == "" {
				c.After = c.Existing
			}
			for i, want := range []string{c.Existing, c.Default, c.After} {
				kind, text, _ := strings.Cut(want, ": ")
				assert.Regexp(t, "^"+kind+": .*"+regexp.QuoteMeta(text), dialOutcome(t, dial, url, i != 1), "call %d", i+1)
			}
		})
	}
}

func dialOutcome(t *testing.T, dial SchemaDialer, url string, existing bool) string {
	var warnings []string
	client, err := dial(testwait.Context(t), url, existing, func(problem string) { warnings = append(warnings, problem) })
	if err != nil {
		matched := slices.DeleteFunc([]string{"invalid", "unavailable", "denied", "nostore", "incomplete"},
			func(name string) bool { return !errors.Is(err, schemaSentinels[name]) })
		return strings.Join(matched, " ") + ": " + err.Error()
	}
	require.NoError(t, client.Close())
	if len(warnings) > 0 {
		return "warning: " + strings.Join(warnings, "; ")
	}
	return "ok: "
}

var schemaSentinels = map[string]error{
	"invalid": recipes.ErrInvalid, "unavailable": recipes.ErrUnavailable, "denied": recipes.ErrDenied,
	"nostore": recipes.ErrNoStore, "incomplete": txstore.ErrIncomplete,
}
