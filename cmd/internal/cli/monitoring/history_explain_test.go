package monitoring

import (
	"context"
	"iter"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/history/recordlist"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// A restrictedSource denies the unfiltered probes, as a console does for a role that covers only some names.
type restrictedSource struct{ recordlist.List }

func (*restrictedSource) Holds(context.Context, record.Query) iter.Seq2[record.Hold, error] {
	return func(yield func(record.Hold, error) bool) { yield(record.Hold{}, recipes.ErrDenied) }
}

// TestHistoryProbeDenied checks that a history that cannot be probed is not reported as empty.
func TestHistoryProbeDenied(t *testing.T) {
	t.Parallel()
	why := holdEntries.whyEmpty(t.Context(), &restrictedSource{}, record.Query{Name: "mine", Until: time.Now()})
	require.Equal(t, "the history contains no matching holds", why)
}
