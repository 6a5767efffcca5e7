// Package chromium starts a headless browser for the console's tests and benchmarks.
package chromium

import (
	"context"
	"errors"
	"os/exec"

	"github.com/chromedp/chromedp"
)

// ErrMissing is returned by Start if no browser is installed.
var ErrMissing = errors.New("the Chromium browser is not installed")

// Start starts a browser. It returns a chromedp context and a function that stops the browser.
func Start(parent context.Context) (context.Context, context.CancelFunc, error) {
	path := ""
	// Prefer the headless shell, which opens a tab in a third of the time that a desktop browser needs.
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
