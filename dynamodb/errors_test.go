package dynamodb

import (
	"errors"
	"fmt"
	"net/url"
	"testing"

	"github.com/aws/smithy-go"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// TestErrors has the service's errors about credentials and tables.
func TestErrors(t *testing.T) {
	t.Parallel()
	for code, want := range map[string]struct {
		kind error
		says string
	}{
		"AccessDeniedException": {driver.ErrDenied, "refused"}, "UnrecognizedClientException": {driver.ErrDenied, "refused"},
		"ExpiredTokenException":     {driver.ErrDenied, "refresh them"},
		"ResourceNotFoundException": {recipes.ErrInvalid, "Migrate"}, "ValidationException": {recipes.ErrInvalid, "table locks"},
	} {
		err := (&store{table: "locks"}).failed(&smithy.GenericAPIError{Code: code, Message: "refused"})
		require.ErrorIs(t, err, want.kind, code)
		require.ErrorContains(t, err, want.says)
	}
	err := (&store{}).failed(&smithy.GenericAPIError{Code: "InternalServerError"})
	require.NotErrorIs(t, err, driver.ErrDenied)
	require.NotErrorIs(t, err, recipes.ErrInvalid)
}

// TestUnsent has requests that nobody has answered.
func TestUnsent(t *testing.T) {
	t.Parallel()
	require.NoError(t, unsent(nil))
	refused := &url.Error{Op: "Post", URL: "http://127.0.0.1", Err: errors.New("refused")}
	require.EqualError(t, unsent(fmt.Errorf("exceeded maximum number of attempts: %w", refused)), "refused")
	require.ErrorContains(t, unsent(fmt.Errorf("get identity: get credentials: %w", refused)), "set AWS_ACCESS_KEY_ID")
}
