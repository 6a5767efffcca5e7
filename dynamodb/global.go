package dynamodb

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/dynamodb"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// riskGlobalTable is the risk that Options.Accept can name.
const riskGlobalTable = "global-table"

var allRisks = []string{riskGlobalTable}

// A regionalStore refuses to lock in a global table, each of whose regions evaluates conditions on its own copy.
type regionalStore struct {
	*store
	checked atomic.Bool
}

// Acquire implements driver.Leaser.
func (s *regionalStore) Acquire(ctx context.Context, want driver.Lease, ttl time.Duration) (driver.Lease, error) {
	if !s.checked.Load() {
		if err := s.checkReplicas(ctx); err != nil {
			return want, err
		}
		s.checked.Store(true)
	}
	return s.store.Acquire(ctx, want, ttl)
}

// checkReplicas returns nil if the user may not describe the table, because locking does not need that permission.
func (s *regionalStore) checkReplicas(ctx context.Context) error {
	out, err := s.client.DescribeTable(ctx, &dynamodb.DescribeTableInput{TableName: &s.table}, s.observeAttempts)
	switch err = s.mapError(err); {
	case errors.Is(err, driver.ErrDenied):
		return nil
	case err != nil:
		return err
	case len(out.Table.Replicas) > 0:
		return fmt.Errorf("%w: %s is a global table, whose locks do not exclude holders in other regions: use a table without replicas, "+
			"or, if all clients use one region, %s", recipes.ErrInvalid, s.table, backendurl.AcceptAdvice(riskGlobalTable))
	}
	return nil
}
