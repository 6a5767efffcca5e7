package console

import (
	"context"
	"errors"
	"sync"
	"testing"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/target"
	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/chromium"
	"github.com/lockctl/lockctl/internal/testing/tier"
)

// sharedBrowser is the headless browser that all tests use, because starting it takes longer than most tests. It starts
// on first use and stops after the last test.
var sharedBrowser struct {
	start  sync.Once
	ctx    context.Context // nil if the browser is not running
	err    error
	cancel context.CancelFunc
}

// stopBrowser stops the browser if it is running.
func stopBrowser() error {
	if sharedBrowser.ctx == nil {
		return nil
	}
	defer sharedBrowser.cancel()
	ctx, cancel := context.WithTimeout(sharedBrowser.ctx, browserTimeout)
	defer cancel()
	return chromedp.Cancel(ctx)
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
	tier.Long(t)
	sharedBrowser.start.Do(func() {
		sharedBrowser.ctx, sharedBrowser.cancel, sharedBrowser.err = chromium.Start(context.Background())
	})
	if errors.Is(sharedBrowser.err, chromium.ErrMissing) {
		tier.Missing(t, sharedBrowser.err)
	}
	require.NoError(t, sharedBrowser.err)
	created, err := chromedp.CallBrowser(sharedBrowser.ctx, target.CreateBrowserContext, target.CreateBrowserContextParams{})
	require.NoError(t, err)
	t.Cleanup(func() {
		_, err := chromedp.CallBrowser(sharedBrowser.ctx, target.DisposeBrowserContext, target.DisposeBrowserContextParams(created))
		require.NoError(t, err)
	})
	return profile{t, sharedBrowser.ctx, created.BrowserContextID}
}
