package witness

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/recipes"
)

// seat returns a client that can reach all servers, and whose last message during use was through the sick one. A client picks its
// server at random, so seat tries new ones until then. Proxies reveal the choice, on whichever connection the driver uses.
func (g *Group) seat(ctx context.Context, use func(*recipes.Client) error) (*recipes.Client, error) {
	var addrs []string
	var onSick atomic.Bool
	for i, server := range g.config.Servers {
		link, err := faultlink.New(server)
		if err != nil {
			return nil, err
		}
		g.cleanups, addrs = append(g.cleanups, link.Close), append(addrs, link.Addr())
		link.Observe(func(_ int, _ faultlink.Direction, data []byte) {
			if bytes.Contains(data, []byte(prefix)) {
				onSick.Store(i == g.config.Sick)
			}
		})
	}
	for try := 1; ; try++ {
		onSick.Store(false)
		c, err := g.config.Dial(ctx, addrs)
		if err != nil {
			return nil, fmt.Errorf("dial client %d for server %d: %w", try, g.config.Sick+1, err)
		}
		err = use(c)
		if err == nil && onSick.Load() {
			g.cleanups = append(g.cleanups, func() { _ = c.Close() }) // the run checks for leftovers
			return c, nil
		}
		if err := errors.Join(err, c.Close()); err != nil {
			return nil, fmt.Errorf("start client %d for server %d: %w", try, g.config.Sick+1, err)
		}
	}
}
