package cronexpr

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestStraySpacesAndQuotesAreNamed(t *testing.T) {
	t.Parallel()
	for expression, want := range map[string]string{
		"0 9 - 17 * * *":      `a space ends a field; use "0 9-17 * * *"`,
		"0 9 -17 * * *":       `a space ends a field; use "0 9-17 * * *"`,
		"0, 15, 30 * * * *":   `a space ends a field; use "0,15,30 * * * *"`,
		"* / 5 * * * *":       `a space ends a field; use "*/5 * * * *"`,
		"0 9 * * MON - FRI":   `a space ends a field; use "0 9 * * MON-FRI"`,
		"0 3 * * * /bin/true": "is not part of a schedule",
		`"0 3 * * *"`:         "remove the quotes",
		"“@daily”":            "remove the quotes",
	} {
		_, err := Normalize(strings.Fields(expression))
		assert.ErrorContains(t, err, want, expression)
	}
}
