// Package chromium starts a browser without a window, for tests and measurements of the console.
package chromium

import (
	"context"
	"errors"
	"os/exec"

	"github.com/chromedp/chromedp"
)

// ErrMissing is the error of Start where no browser is installed.
var ErrMissing = errors.New("there is no Chromium")

// Start starts a browser and returns its context, for chromedp, and a function that ends it.
func Start(parent context.Context) (context.Context, context.CancelFunc, error) {
	path := ""
	// Without the windows of a desktop's browser, a tab takes a third of the time.
	for _, name := range []string{"chromium-headless-shell", "chromium", "chromium-browser", "google-chrome", "chrome"} {
		if found, err := exec.LookPath(name); err == nil {
			path = found
			break
		}
	}
	if path == "" {
		return nil, nil, ErrMissing
	}
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(path), chromedp.NoSandbox)
	allocator, end := chromedp.NewExecAllocator(parent, options...)
	ctx, _ := chromedp.NewContext(allocator)
	if err := chromedp.Do(ctx); err != nil {
		end()
		return nil, nil, err
	}
	return ctx, end, nil
}
