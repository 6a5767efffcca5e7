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

func TestMapErrorClassifiesAPIErrors(t *testing.T) {
	t.Parallel()
	for code, want := range map[string]struct {
		kind    error
		wantErr string
	}{
		"AccessDeniedException": {driver.ErrDenied, "refused"}, "UnrecognizedClientException": {driver.ErrDenied, "refused"},
		"ExpiredTokenException":     {driver.ErrDenied, "refresh them"},
		"ResourceNotFoundException": {recipes.ErrInvalid, "Migrate"}, "ValidationException": {recipes.ErrInvalid, "table locks"},
	} {
		err := (&store{table: "locks"}).mapError(&smithy.GenericAPIError{Code: code, Message: "refused"})
		require.ErrorIs(t, err, want.kind, code)
		require.ErrorContains(t, err, want.wantErr)
	}
	err := (&store{}).mapError(&smithy.GenericAPIError{Code: "InternalServerError"})
	require.NotErrorIs(t, err, driver.ErrDenied)
	require.NotErrorIs(t, err, recipes.ErrInvalid)
}

func TestConnectErrorExtractsCause(t *testing.T) {
	t.Parallel()
	require.NoError(t, connectError(nil))
	refused := &url.Error{Op: "Post", URL: "http://127.0.0.1", Err: errors.New("refused")}
	require.EqualError(t, connectError(fmt.Errorf("exceeded maximum number of attempts: %w", refused)), "refused")
	require.ErrorContains(t, connectError(fmt.Errorf("get identity: get credentials: %w", refused)), "set AWS_ACCESS_KEY_ID")
}
