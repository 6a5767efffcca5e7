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

// shared is the headless browser that all tests share, as its start takes longer than most
// of them. It starts with the first test that needs it, and ends after the last.
var shared struct {
	start sync.Once
	ctx   context.Context // nil if it does not run
	err   error
	end   context.CancelFunc
}

// endChromium ends the browser, if a test has started it.
func endChromium() error {
	if shared.ctx == nil {
		return nil
	}
	defer shared.end()
	ending, cancel := context.WithTimeout(shared.ctx, pagePatience)
	defer cancel()
	return chromedp.Cancel(ending)
}

// A profile is a test's own part of the browser: no storage, cookie or cache is another's.
type profile struct {
	ctx context.Context
	id  cdp.BrowserContextID
}

// startBrowser makes a profile for a test. Where there is no browser, the test is skipped,
// except in CI.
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
	return profile{shared.ctx, made.BrowserContextID}
}
