package k8s_test

import (
	"net/http"
	"path"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/recipes"
)

// testLateCreationDoesNotReviveHold repeats the creation of a Lease after an operator has deleted it. The hold stays
// broken, whereas an edit of the Lease, which also changes its resourceVersion, does not break it.
func testLateCreationDoesNotReviveHold(t *testing.T, c *cluster) {
	client := c.client(t, c.admin(), noTimers)
	broken := locktest.Lock(t, mutex(t, client, "broken").Lock)
	created := c.lease(t, "broken")
	created.UID, created.ResourceVersion, created.ManagedFields = "", "", nil
	c.Do(t, http.MethodDelete, c.path("broken"), nil, nil)
	c.Do(t, http.MethodPost, path.Dir(c.path("broken")), created, nil)
	require.ErrorIs(t, broken.Publish(testContext(t), "renewed"), recipes.ErrLost)

	edited := locktest.Lock(t, mutex(t, client, "edited").Lock)
	l := c.lease(t, "edited")
	l.Labels["team"] = "payments"
	c.Do(t, http.MethodPut, c.path("edited"), l, nil)
	require.NoError(t, edited.Publish(testContext(t), "renewed"))
	locktest.Unlock(t, edited)
}
