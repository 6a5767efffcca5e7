package recipes

import (
	"context"
	"log/slog"

	"github.com/lockctl/lockctl/internal/termtext"
)

// Warn reports a problem that does not fail a call, as described for [Trace].Warned. It is intended for recipes in
// other packages.
func (c *Client) Warn(ctx context.Context, err error) {
	if t := c.opts.Trace; t != nil && t.Warned != nil {
		t.Warned(ctx, err)
		return
	}
	slog.WarnContext(ctx, "lockctl: "+termtext.Escape(err.Error()))
}
