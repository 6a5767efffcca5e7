package txstore

import (
	"context"
	"time"

	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/recipes/driver"
)

// ItemsOf returns a backend's ItemOps. If it has none, each operation returns dispatch.ErrUnsupported.
func ItemsOf(ops Ops) ItemOps {
	if items, ok := ops.(ItemOps); ok {
		return items
	}
	return noItems{}
}

type noItems struct{}

func (noItems) TakeItems(context.Context, Take) ([]TakenRows, error) {
	return nil, dispatch.ErrUnsupported
}
func (noItems) PeekItems(context.Context, string, time.Time) (Peeked, error) {
	return Peeked{}, dispatch.ErrUnsupported
}
func (noItems) CompleteItems(context.Context, []Completion, bool) ([]bool, error) {
	return nil, dispatch.ErrUnsupported
}
func (noItems) CreateItems(context.Context, []Write) ([]bool, error) {
	return nil, dispatch.ErrUnsupported
}
func (noItems) TallyItems(context.Context, string, bool, time.Time) ([]dispatch.Tally, error) {
	return nil, dispatch.ErrUnsupported
}
func (noItems) PageItems(context.Context, Page) ([]Row, string, error) {
	return nil, "", dispatch.ErrUnsupported
}
func (noItems) ReadExcept(context.Context, driver.Scope, []string) (Snapshot, error) {
	return Snapshot{}, dispatch.ErrUnsupported
}
