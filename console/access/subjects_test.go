package access_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/console/access"
)

func TestWildcardSubjectsAreReported(t *testing.T) {
	t.Parallel()
	for _, subject := range []string{`users: "*"`, `users: [ann, "*@example.com"]`, `groups: team-*`} {
		warnings := mustRead(t, "rules:\n  - may: see\n    "+subject).Warnings(nil)
		require.Len(t, warnings, 1, subject)
		require.Regexp(t, `^access.yml:3: .* is not a wildcard`, warnings[0])
	}
}

func TestHeaderListsAreRejected(t *testing.T) {
	t.Parallel()
	for _, field := range []string{"user-header: X-User,X-Email", "groups-header: X-Groups;"} {
		_, err := access.Read("access.yml", []byte("rules: []\n"+field))
		require.ErrorContains(t, err, "is not a valid header name", field)
	}
}
