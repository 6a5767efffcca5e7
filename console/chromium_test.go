package console

import (
	"context"
	"errors"
	"os"
	"sync"
	"testing"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/target"
	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/chromium"
)

// shared is the headless browser that all tests use, because starting it takes longer than most tests. It starts on
// first use and stops after the last test.
var shared struct {
	start sync.Once
	ctx   context.Context // nil if the browser is not running
	err   error
	end   context.CancelFunc
}

// endChromium stops the browser if it is running.
func endChromium() error {
	if shared.ctx == nil {
		return nil
	}
	defer shared.end()
	ending, cancel := context.WithTimeout(shared.ctx, pagePatience)
	defer cancel()
	return chromedp.Cancel(ending)
}

// A profile is a browser context that isolates a test's storage, cookies and cache.
type profile struct {
	t   *testing.T
	ctx context.Context
	id  cdp.BrowserContextID
}

// startBrowser creates a profile for a test. If no browser is installed, it skips the test, except in CI.
func startBrowser(t *testing.T) profile {
	t.Helper()
	shared.start.Do(func() { shared.ctx, shared.end, shared.err = chromium.Start(context.Background()) })
	if errors.Is(shared.err, chromium.ErrMissing) && os.Getenv("CI") == "" {
		t.Skip(shared.err)
	}
	require.NoError(t, shared.err)
	made, err := chromedp.CallBrowser(shared.ctx, target.CreateBrowserContext, target.CreateBrowserContextParams{})
	require.NoError(t, err)
	t.Cleanup(func() {
		_, err := chromedp.CallBrowser(shared.ctx, target.DisposeBrowserContext, target.DisposeBrowserContextParams(made))
		require.NoError(t, err)
	})
	return profile{t, shared.ctx, made.BrowserContextID}
}
