package proxytest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/security"
	"github.com/chromedp/cdproto/target"
	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/chromium"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
)

// browser is shared by all tests. It starts on first use.
var browser struct {
	start  sync.Once
	ctx    context.Context // nil if the browser is not running
	cancel context.CancelFunc
	err    error
}

func stopBrowser() {
	if browser.ctx != nil {
		ctx, cancel := context.WithTimeout(browser.ctx, testwait.Timeout)
		defer cancel()
		_ = chromedp.Cancel(ctx) // on failure, browser.cancel kills the process
		browser.cancel()
	}
}

// A tab is a page with its own cookies.
type tab struct {
	t   *testing.T
	ctx context.Context
}

func openTab(t *testing.T, url string) tab {
	t.Helper()
	tier.Long(t)
	browser.start.Do(func() { browser.ctx, browser.cancel, browser.err = chromium.Start(context.Background()) })
	if errors.Is(browser.err, chromium.ErrMissing) {
		tier.Missing(t, browser.err)
	}
	require.NoError(t, browser.err)
	profile := must(chromedp.CallBrowser(browser.ctx, target.CreateBrowserContext, target.CreateBrowserContextParams{}))
	ctx, cancel := chromedp.NewContext(browser.ctx, chromedp.WithExistingBrowserContext(profile.BrowserContextID))
	t.Cleanup(cancel)
	b := tab{t, ctx}
	// The browser does not know the test's CA.
	require.NoError(t, chromedp.Do(ctx, command(security.SetIgnoreCertificateErrors, security.SetIgnoreCertificateErrorsParams{Ignore: true})))
	b.do(chromedp.Navigate(url))
	return b
}

func command[P any](c cdp.Command[P, cdp.Empty], params P) chromedp.Action[chromedp.Void] {
	return chromedp.Func(func(ctx context.Context, t *chromedp.Target) error {
		_, err := cdp.Call(ctx, t, c, params)
		return err
	})
}

func (b tab) do(actions ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, testwait.Timeout)
	defer cancel()
	require.NoError(b.t, chromedp.Do(ctx, actions...))
}

// waitFor evaluates a JavaScript expression until it is true. Errors are expected during a navigation.
func (b tab) waitFor(condition string) {
	b.t.Helper()
	for deadline := time.Now().Add(testwait.Timeout); ; time.Sleep(50 * time.Millisecond) {
		ok, err := chromedp.Run(b.ctx, chromedp.Evaluate[bool]("document.readyState === 'complete' && !!("+condition+")"))
		if ok {
			return
		}
		if time.Now().After(deadline) {
			text, _ := chromedp.Run(b.ctx, chromedp.Evaluate[string]("document.body.innerText")) // best effort
			b.t.Fatalf("timed out waiting for %s (last error: %v); page text: %s", condition, err, text)
		}
	}
}

// waitForLive waits until the page is connected and shows no banner.
func (b tab) waitForLive() {
	b.t.Helper()
	b.waitFor("document.querySelector('#link').dataset.state === 'live' && !document.querySelector('#refused').checkVisibility()")
}

// waitForText waits until an element visibly contains text.
func (b tab) waitForText(selector, text string) {
	b.t.Helper()
	b.waitFor(fmt.Sprintf("((e) => e.checkVisibility() && e.innerText.includes(%q))(document.querySelector(%q))", text, selector))
}

// breakLock breaks a lock from the list page, as an operator would.
func (b tab) breakLock(name string) {
	b.t.Helper()
	click := func(selector string) {
		b.t.Helper()
		b.waitFor(fmt.Sprintf("((e) => e && setTimeout(() => e.click()))(document.querySelector(%q))", selector))
	}
	click("#rows th a")
	click("a[href*='do=break']")
	b.waitFor(fmt.Sprintf("(document.querySelector('#typed').value = %q) && (document.querySelector('#reason').value = 'stuck')", name))
	click(".buttons button")
	b.waitForText(".done", "The lock was broken.")
}
