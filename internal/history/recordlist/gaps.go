package recordlist

import (
	"context"
	"iter"
	"time"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// Gaps returns the gaps in an audit log that overlap the period of q, newest first. It ignores the other filters, except for the
// backend, because a missing entry might have matched them.
func Gaps(ctx context.Context, acts func(context.Context, record.Query) iter.Seq2[record.Act, error], q record.Query) (gaps []record.Act, _ error) {
	for gap, err := range acts(ctx, record.Query{Actions: []recipes.Action{recipes.ActGap}, Backend: q.Backend, Since: q.Since, Limit: -1}) {
		if err != nil {
			return nil, err
		}
		if start, _ := time.Parse(time.RFC3339, gap.Before); q.Until.IsZero() || !start.After(q.Until) { // zero if it is unknown
			gaps = append(gaps, gap)
		}
	}
	return gaps, nil
}
