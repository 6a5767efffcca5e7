package dynamodb_test

import (
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/dynamodb/types"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/dynaserver"
	"github.com/lockctl/lockctl/recipes"
)

func number(n string) types.AttributeValue { return &types.AttributeValueMemberN{Value: n} }

// testForeignItemIsNeverModified checks that other programs' items block a lock, and cannot be broken.
func testForeignItemIsNeverModified(t *testing.T, server *dynaserver.Server) {
	c, client := dial(t, url(server.Addr())), awsClient(t, server.Addr())
	items := map[string]attributes{
		"cart":       {"price": number("5")},
		"owned":      {"ownerName": text("ann"), "data": text("secret")},
		"types":      {"ownerName": number("5"), "recordVersionNumber": number("5"), "leaseDuration": number("5")},
		"not a lock": {"isReleased": text("1"), "data": text("a release")},
		"undecided":  {"isReleased": &types.AttributeValueMemberBOOL{Value: true}, "fencingToken": text("x")},
	}
	for name, item := range items {
		item["key"] = text("foreign " + name)
		put(t, client, item)
	}
	h := lock(t, c, "foreign good")
	objects, err := c.Objects(testContext(t), recipes.Filter{Prefix: "foreign "})
	require.NoError(t, err)
	var names []string
	for _, o := range objects {
		names = append(names, strings.TrimPrefix(o.Name, "foreign "))
	}
	require.Equal(t, []string{"good", "owned", "types", "undecided"}, names, "items with any lock attribute")
	require.NoError(t, h.Unlock(testContext(t)))
	for name, item := range items {
		name = "foreign " + name
		_, err := mutex(t, c, name).TryLock(testContext(t))
		require.ErrorIs(t, err, recipes.ErrHeld, name)
		o, err := c.Inspect(testContext(t), name)
		require.NoError(t, err)
		for _, e := range o.Entries {
			require.Equal(t, "an item that is not a lock", string(e.Value))
			require.ErrorIs(t, c.BreakNow(testContext(t), name, e), recipes.ErrInvalid)
		}
		require.ErrorIs(t, c.BreakNow(testContext(t), name, recipes.Entry{ID: "ann"}), recipes.ErrConflict)
		require.Equal(t, item, get(t, client, name))
	}
}

// testMalformedTokenIsReplaced checks that the lock can still be acquired, with a larger fencing token.
func testMalformedTokenIsReplaced(t *testing.T, server *dynaserver.Server) {
	c, client := dial(t, url(server.Addr())), awsClient(t, server.Addr())
	h := lock(t, c, "tokens")
	require.NoError(t, h.Unlock(testContext(t)))
	for _, token := range []types.AttributeValue{text("x"), number("-5"), number("1.5"), number("1e100"), number("9223372036854775807"), &types.AttributeValueMemberNULL{Value: true}} {
		item := get(t, client, "tokens")
		item["fencingToken"] = token
		put(t, client, item)
		next, err := mutex(t, c, "tokens").TryLock(testContext(t))
		require.NoError(t, err)
		require.Greater(t, next.Token(), h.Token())
		require.NoError(t, next.Unlock(testContext(t)))
		h = next
	}
}
