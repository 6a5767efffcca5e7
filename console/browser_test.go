package console

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/server/freeport"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// browserTimeout limits each browser operation. It allows for a busy machine.
const browserTimeout = time.Minute

// A tab is a page in the browser.
type tab struct {
	t   *testing.T
	ctx context.Context

	mu  sync.Mutex
	log []chromedp.ConsoleMessage
}

// openTab opens a tab and runs the setup actions. The test fails if the tab logs anything but network errors.
func (browser profile) openTab(setup ...chromedp.Action[chromedp.Void]) *tab {
	t := browser.t
	t.Helper()
	ctx, cancel := chromedp.NewContext(browser.ctx, chromedp.WithExistingBrowserContext(browser.id))
	b := &tab{t: t, ctx: ctx}
	messages := chromedp.Console(ctx)
	read := make(chan struct{})
	go func() {
		defer close(read)
		for m, err := range messages {
			if err != nil {
				return
			}
			b.mu.Lock()
			b.log = append(b.log, m)
			b.mu.Unlock()
		}
	}()
	t.Cleanup(func() {
		cancel()
		<-read
		require.Empty(t, b.consoleErrors())
	})
	// Without focus emulation, only one tab of a browser has the focus.
	b.do(command(emulation.SetFocusEmulationEnabled, emulation.SetFocusEmulationEnabledParams{Enabled: true}))
	b.do(setup...)
	return b
}

// consoleErrors returns the messages in the browser's console, except for network errors.
func (b *tab) consoleErrors() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	var all []string
	for _, m := range b.log {
		if m.Source != "network" {
			all = append(all, m.Source+": "+m.String())
		}
	}
	return all
}

func (b *tab) do(actions ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, browserTimeout)
	defer cancel()
	require.NoError(b.t, chromedp.Do(ctx, actions...))
}

func (b *tab) open(url string) { b.t.Helper(); b.do(chromedp.Navigate(url)) }

// openLive opens a page and waits until it is connected to the update stream.
func (b *tab) openLive(url string) { b.t.Helper(); b.open(url); b.waitFor(isLive) }

// press presses the keys in order.
func (b *tab) press(keys ...string) {
	b.t.Helper()
	for _, key := range keys {
		events := kb.Encode([]rune(key)[0])
		down, up := events[0], events[len(events)-1]
		if len(events) == 3 { // attach the text to keydown, so that preventDefault suppresses it
			down.Text, down.UnmodifiedText = events[1].Text, events[1].UnmodifiedText
		}
		b.do(command(input.DispatchKeyEvent, *down), command(input.DispatchKeyEvent, *up))
	}
}

// mouse dispatches a mouse event at the center of an element, or in the corner of the page if element is empty.
func (b *tab) mouse(eventType input.DispatchMouseEventType, element string) {
	b.t.Helper()
	event := input.DispatchMouseEventParams{Type: eventType, X: 2, Y: 2}
	if element != "" {
		at := b.eval("(() => { const box = " + element + ".getClientRects()[0]; return `${box.x + box.width / 2} ${box.y + box.height / 2}`; })()")
		_, err := fmt.Sscan(at, &event.X, &event.Y)
		require.NoError(b.t, err)
	}
	if eventType != input.DispatchMouseEventTypeMouseMoved {
		event.Button, event.ClickCount = input.MouseButtonLeft, 1
	}
	b.do(command(input.DispatchMouseEvent, event))
}

// click waits for the element that matches a CSS selector and clicks it. A new page ignores input until it is painted,
// so click hovers first. A live update can still move the element; a click that misses is suppressed and retried.
func (b *tab) click(selector string) {
	b.t.Helper()
	element := fmt.Sprintf("document.querySelector(%q)", selector)
	b.waitFor(element + ".checkVisibility()")
	b.eval(`{
		const hit = new AbortController(), first = {capture: true, signal: hit.signal};
		addEventListener('mousedown', () => { window.missed = true; }, first);
		addEventListener('click', (event) => {
			window.missed = !` + element + `?.contains(event.target);
			if (!window.missed) return hit.abort();
			event.preventDefault();
			event.stopPropagation();
		}, first);
	} ''`)
	b.poll("a click on "+selector, func() (bool, error) {
		b.eval(element + ".scrollIntoViewIfNeeded(), ''")
		b.mouse(input.DispatchMouseEventTypeMouseMoved, element)
		if hovering, err := b.isTrue(element + ".matches(':hover')"); !hovering {
			return false, err
		}
		b.mouse(input.DispatchMouseEventTypeMousePressed, element)
		b.mouse(input.DispatchMouseEventTypeMouseReleased, element)
		missed, _ := b.isTrue("window.missed") // an error means that the click started a navigation
		return !missed, nil
	})
}

// typeInto replaces the contents of the field that matches a CSS selector by typing text.
func (b *tab) typeInto(selector, text string) {
	b.t.Helper()
	b.eval(fmt.Sprintf("document.querySelector(%q).select(), ''", selector))
	b.press(strings.Split(text, "")...)
}

// back goes one step back in the tab's history.
func (b *tab) back() {
	b.t.Helper()
	left := b.eval("location.href")
	_, _ = b.isTrue("history.back()") // the navigation may discard the result
	b.waitFor(fmt.Sprintf("location.href !== %q", left))
}

// eval evaluates a JavaScript expression of type string. The expression must not navigate, because that can discard the
// result. Use click or back instead.
func (b *tab) eval(expression string) string {
	b.t.Helper()
	value, err := chromedp.Run(b.ctx, chromedp.Evaluate[string](expression))
	require.NoError(b.t, err, expression)
	return value
}

// isTrue reports whether a JavaScript condition is true. It returns false until the page has loaded, because the markup
// arrives before the styles and scripts.
func (b *tab) isTrue(condition string) (bool, error) {
	return chromedp.Run(b.ctx, chromedp.Evaluate[bool]("document.readyState === 'complete' && !!("+condition+")"))
}

// waitFor waits until a JavaScript condition is true.
func (b *tab) waitFor(condition string) {
	b.t.Helper()
	b.poll(condition, func() (bool, error) { return b.isTrue(condition) })
}

// expect starts observing a transient condition that polling could miss. The returned function waits until the
// condition has been true.
func (b *tab) expect(condition string) (wait func()) {
	b.t.Helper()
	wasTrue := fmt.Sprintf("window[%q]", condition)
	b.eval("new MutationObserver(() => { " + wasTrue + " ||= " + condition + "; })" +
		".observe(document, {subtree: true, childList: true, attributes: true}), ''")
	return func() { b.t.Helper(); b.waitFor(wasTrue) }
}

// poll calls check until it returns true. It retries after errors, which are expected during a navigation.
func (b *tab) poll(what string, check func() (bool, error)) {
	b.t.Helper()
	deadline := time.Now().Add(browserTimeout)
	for {
		ok, err := check()
		if err == nil && ok {
			return
		}
		if time.Now().After(deadline) {
			b.t.Fatalf("timed out waiting for %s (last error: %v); page text: %s", what, err, b.eval("document.body.innerText"))
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// rowElement returns a JavaScript expression for the table row with the given key.
func rowElement(key string) string {
	return fmt.Sprintf("document.querySelector('tr[data-key=%q]')", key)
}

const (
	isLive  = "document.querySelector('#link').dataset.state === 'live'"
	isEmpty = "document.querySelector('#empty').checkVisibility()"
)

// command wraps a DevTools command that has no result.
func command[P any](c cdp.Command[P, cdp.Empty], params P) chromedp.Action[chromedp.Void] {
	return chromedp.Func(func(ctx context.Context, t *chromedp.Target) error {
		_, err := cdp.Call(ctx, t, c, params)
		return err
	})
}

func withoutScript() chromedp.Action[chromedp.Void] {
	return command(emulation.SetScriptExecutionDisabled, emulation.SetScriptExecutionDisabledParams{Value: true})
}

func withScheme(scheme string) chromedp.Action[chromedp.Void] {
	return command(emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
		Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}},
	})
}

// A restartableServer serves a console, and can be stopped and started again on the same address.
type restartableServer struct {
	t      *testing.T
	addr   string
	server *http.Server
	served chan struct{}

	mu    sync.Mutex
	conns map[net.Conn]bool // hijacked by streams, so Server.Close does not close them
}

func newRestartableServer(t *testing.T, c *Console) *restartableServer {
	addr, err := freeport.Addr()
	require.NoError(t, err)
	s := &restartableServer{t: t, addr: addr}
	s.start(c)
	t.Cleanup(s.stop)
	return s
}

func (s *restartableServer) url() string { return "http://" + s.addr }

func (s *restartableServer) start(c *Console) {
	s.t.Helper()
	testwait.Refused(s.t, s.addr)
	listener, err := net.Listen("tcp", s.addr)
	require.NoError(s.t, err)
	s.conns, s.served = map[net.Conn]bool{}, make(chan struct{})
	s.server = &http.Server{Handler: c, ConnState: func(conn net.Conn, state http.ConnState) {
		if state == http.StateHijacked {
			s.mu.Lock()
			s.conns[conn] = true
			s.mu.Unlock()
		}
	}}
	go func() {
		defer close(s.served)
		_ = s.server.Serve(listener) // always returns an error after Close
	}()
}

// stop closes the server and all connections, as if its process had crashed.
func (s *restartableServer) stop() {
	_ = s.server.Close()
	<-s.served
	s.mu.Lock()
	defer s.mu.Unlock()
	for conn := range s.conns {
		_ = conn.Close()
	}
}

func collapseSpace(text string) string { return strings.Join(strings.Fields(text), " ") }
