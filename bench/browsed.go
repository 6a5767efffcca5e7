package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/heapprofiler"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
	"github.com/gorilla/websocket"

	"github.com/lockctl/lockctl/bench/internal/report"
	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/internal/testing/chromium"
)

const (
	browsedObjects = 50_000
	browsedViewers = 200
	probes         = 10
	windowRows     = 110 // that a browser asks for
)

// The figures of a console in a browser.
const (
	firstPage    = "first page load, ms"
	bytesToFirst = "first page size, KB"
	filterTime   = "filter latency p99, ms"
	consoleRSS   = "console memory, MB"
	pageHeap     = "JavaScript heap, MB"
)

// A browsed console shows very many locks that change all the time, to many viewers, one of which is a real
// browser. What is measured is how long it takes from the request for a lock until the browser has painted it.
type browsed struct {
	watched
	probes []*watchedLock // which stand first in the list
	tab    context.Context

	typed, opened, sent, memory, heap []float64
}

// browsedOf shows n locks to some viewers and to a browser.
func browsedOf(n, viewers int, dial dialer, backend func(at site) string) func(ctx context.Context, at site) (runner, error) {
	return func(ctx context.Context, at site) (runner, error) {
		b := &browsed{watched: watched{service: at.service, byName: map[string]*watchedLock{}}}
		if err := b.open(ctx, at, n, viewers, dial, backend(at)); err != nil {
			_ = b.close() // the first error is the one to report
			return nil, err
		}
		return b, nil
	}
}

func (b *browsed) open(ctx context.Context, at site, n, viewers int, dial dialer, backend string) error {
	tab, end, err := chromium.Start(context.Background())
	if errors.Is(err, chromium.ErrMissing) {
		return missing(err.Error())
	} else if err != nil {
		return err
	}
	b.tab = tab
	b.closers = append(b.closers, func() error { end(); return nil })
	client, err := dial(ctx, at, sessionTTL)
	if err != nil {
		return err
	}
	b.closers = append(b.closers, client.Close)
	if err := b.fill(ctx, client, at.name, 2*n); err != nil {
		return err
	}
	for i := range probes {
		mutex, err := client.Mutex(fmt.Sprintf("0-probe-%d", i), nil)
		if err != nil {
			return err
		}
		b.probes = append(b.probes, &watchedLock{mutex: mutex})
	}
	if err := b.serve(ctx, at, backend); err != nil {
		return err
	}
	for i := range viewers {
		if err := b.join(ctx, i, n); err != nil {
			return err
		}
	}
	return b.ready(ctx)
}

// ready waits until the console has all objects: before that, it says that it lacks some.
func (b *browsed) ready(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*patience)
	defer cancel()
	for {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+b.site+"/readyz", nil)
		if err != nil {
			return err
		}
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			return err
		}
		if err := response.Body.Close(); err != nil || response.StatusCode == http.StatusOK {
			return err
		}
		if err := retry.Sleep(ctx, 20*time.Millisecond); err != nil {
			return fmt.Errorf("the console is not ready: %w", err)
		}
	}
}

// join connects a viewer who looks at some part of the list, by some filter.
func (b *browsed) join(ctx context.Context, i, n int) error {
	query := url.Values{"view": {"rows"}, "count": {strconv.Itoa(windowRows)}, "first": {strconv.Itoa(i * 37 % n)}}
	if i%2 == 1 {
		query.Set("q", strconv.Itoa(i%50)) // so that there are some filters, and some viewers of each
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for {
		conn, resp, err := websocket.DefaultDialer.DialContext(ctx, "ws://"+b.site+"/socket?"+query.Encode(), nil)
		if err == nil {
			v := &watcher{conn: conn, done: make(chan struct{})}
			b.closers = append(b.closers, v.close)
			go v.drain()
			return nil
		}
		if resp != nil {
			_ = resp.Body.Close()
		}
		if late := retry.Sleep(ctx, 20*time.Millisecond); late != nil {
			return fmt.Errorf("connect a viewer: %w", err)
		}
	}
}

// drain takes frames without reading them, until the connection is closed.
func (v *watcher) drain() {
	defer close(v.done)
	for v.err == nil {
		var r io.Reader
		if _, r, v.err = v.conn.NextReader(); v.err == nil {
			_, v.err = io.Copy(io.Discard, r)
		}
	}
}

// measure has the browser open the page, look at the probes and filter the list, all while locks change.
func (b *browsed) measure(ctx context.Context, d time.Duration) ([]time.Duration, error) {
	changing, stop := context.WithCancel(ctx)
	changed := make(chan error, 1)
	go func() {
		_, err := b.changeFor(changing, time.Hour)
		changed <- err
	}()
	spans, err := b.browse(ctx, d)
	stop()
	if failed := <-changed; err == nil && !errors.Is(failed, context.Canceled) {
		err = failed
	}
	return spans, err
}

func (b *browsed) browse(ctx context.Context, d time.Duration) ([]time.Duration, error) {
	size, err := b.download(ctx)
	if err != nil {
		return nil, err
	}
	b.sent = append(b.sent, float64(size)/1000)
	start := time.Now()
	if err := chromedp.Do(b.tab, chromedp.Navigate("http://"+b.site+"/")); err != nil {
		return nil, err
	}
	if err := b.until(`document.querySelector('#link').dataset.state === 'live' && document.querySelectorAll('#rows tr').length > 0`); err != nil {
		return nil, err
	}
	b.opened = append(b.opened, float64(time.Since(start).Milliseconds()))
	spans, err := b.look(ctx, d)
	if err != nil {
		return nil, err
	}
	for i := range 20 {
		took, err := chromedp.Run(b.tab, chromedp.Evaluate[float64](fmt.Sprintf(typing, i%9+1), chromedp.EvalAwaitPromise))
		if err != nil {
			return nil, err
		}
		b.typed = append(b.typed, took)
	}
	return spans, b.weigh()
}

// typing is how long it takes until the list has what was typed into the filter.
const typing = `(async (text) => {
	const filter = document.querySelector('#q');
	const began = performance.now();
	filter.value = text;
	filter.dispatchEvent(new Event('input'));
	const rows = () => [...document.querySelectorAll('#rows tr')];
	do await new Promise(requestAnimationFrame);
	while (performance.now() - began < 10000 && (!rows().length || !rows().every((tr) => tr.textContent.includes(text)) || !/^\d+ of/.test(document.querySelector('#count').textContent)));
	return performance.now() - began;
})('-%d')`

// painting notes when tokens of probes have been painted.
const painting = `(() => {
	window.painted = {};
	new MutationObserver(() => requestAnimationFrame(() => setTimeout(() => {
		for (const row of document.querySelectorAll('#rows [data-name^="0-probe-"]')) painted[row.dataset.turn] ??= Date.now();
	}))).observe(document.querySelector('#rows'), { subtree: true, childList: true, characterData: true, attributes: true });
})()`

// look locks the probes, one after the other, and returns how long it took until the browser had painted each.
func (b *browsed) look(ctx context.Context, d time.Duration) ([]time.Duration, error) {
	if err := chromedp.Do(b.tab, chromedp.Evaluate[chromedp.Void](painting)); err != nil {
		return nil, err
	}
	asked := map[string]time.Time{}
	for i, start := 0, time.Now(); time.Since(start) < d || i < 2*probes; i++ {
		p := b.probes[i%probes]
		if p.hold != nil {
			if err := p.hold.Unlock(ctx); err != nil {
				return nil, err
			}
		}
		at := time.Now()
		var err error
		if p.hold, err = p.mutex.Lock(ctx); err != nil {
			return nil, err
		}
		asked[strconv.FormatUint(p.hold.Token(), 10)] = at
		if err := retry.Sleep(ctx, 20*time.Millisecond); err != nil {
			return nil, err
		}
	}
	painted, err := b.awaitPainted(ctx)
	if err != nil {
		return nil, err
	}
	var spans []time.Duration
	for token, at := range asked {
		if ms, ok := painted[token]; ok {
			spans = append(spans, time.UnixMilli(int64(ms)).Sub(at))
		} else if b.last(token) {
			b.unseen++ // others were overtaken before a frame was due
		}
	}
	return spans, nil
}

// awaitPainted returns when each token was painted, once the browser has painted every probe's last one or the
// wait has timed out.
func (b *browsed) awaitPainted(ctx context.Context) (map[string]float64, error) {
	for deadline := time.Now().Add(patience); ; {
		if err := retry.Sleep(ctx, time.Second); err != nil {
			return nil, err
		}
		painted, err := chromedp.Run(b.tab, chromedp.Evaluate[map[string]float64]("painted"))
		missing := slices.ContainsFunc(b.probes, func(p *watchedLock) bool { return painted[strconv.FormatUint(p.hold.Token(), 10)] == 0 })
		if err != nil || !missing || time.Now().After(deadline) {
			return painted, err
		}
	}
}

// last reports whether a probe has this token now.
func (b *browsed) last(token string) bool {
	return slices.ContainsFunc(b.probes, func(p *watchedLock) bool { return strconv.FormatUint(p.hold.Token(), 10) == token })
}

func (b *browsed) until(condition string) error {
	for range int(patience / (5 * time.Millisecond)) {
		ok, err := chromedp.Run(b.tab, chromedp.Evaluate[bool](condition))
		if ok || err != nil {
			return err
		}
		time.Sleep(5 * time.Millisecond)
	}
	return fmt.Errorf("timed out waiting for this condition in the browser: %s", condition)
}

// weigh reads how much memory the console and the page take.
func (b *browsed) weigh() error {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", b.console.cmd.Process.Pid))
	if err == nil { // on Linux
		for line := range strings.Lines(string(status)) {
			if size, ok := strings.CutPrefix(line, "VmRSS:"); ok {
				kib, _ := strconv.ParseFloat(strings.Fields(size)[0], 64)
				b.memory = append(b.memory, kib*1024/1e6)
			}
		}
	}
	if _, err := chromedp.Call(b.tab, heapprofiler.CollectGarbage, cdp.Empty{}); err != nil {
		return err
	}
	heap, err := chromedp.Call(b.tab, runtime.GetHeapUsage, cdp.Empty{})
	b.heap = append(b.heap, heap.UsedSize/1e6)
	return err
}

func (b *browsed) figures() []report.Count {
	quantile := func(what string, all []float64, q float64) report.Count {
		slices.Sort(all)
		return report.Count{What: what, Each: math.Round(all[int(q*float64(len(all)-1))])}
	}
	all := slices.DeleteFunc(b.watched.figures(), func(c report.Count) bool { return c.What == consoleWatches })
	all = append(all, quantile(firstPage, b.opened, 0.5), quantile(bytesToFirst, b.sent, 1), quantile(filterTime, b.typed, 0.99), quantile(pageHeap, b.heap, 1))
	if len(b.memory) > 0 {
		all = append(all, quantile(consoleRSS, b.memory, 1))
	}
	return all
}

// A meteredConn counts what comes.
type meteredConn struct {
	net.Conn
	read *atomic.Int64
}

func (c meteredConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.read.Add(int64(n))
	return n, err
}

var asset = regexp.MustCompile(`(?:src|href)="(/assets/[^"]+)"`)

// download fetches what a browser does until it has the first rows, and returns how many bytes that are.
func (b *browsed) download(ctx context.Context) (int64, error) {
	var read atomic.Int64
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		var dialer net.Dialer
		conn, err := dialer.DialContext(ctx, network, addr)
		return meteredConn{conn, &read}, err
	}
	client := http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
	get := func(path string) (string, error) {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+b.site+path, nil)
		if err != nil {
			return "", err
		}
		response, err := client.Do(request) // which asks for compression
		if err != nil {
			return "", err
		}
		defer response.Body.Close()
		body, err := io.ReadAll(response.Body)
		return string(body), err
	}
	page, err := get("/")
	if err != nil {
		return 0, err
	}
	for _, found := range asset.FindAllStringSubmatch(page, -1) {
		if _, err := get(found[1]); err != nil {
			return 0, err
		}
	}
	dialer := websocket.Dialer{NetDialContext: dial, EnableCompression: true}
	conn, response, err := dialer.DialContext(ctx, fmt.Sprintf("ws://%s/socket?view=rows&count=%d", b.site, windowRows), nil)
	if err != nil {
		return 0, err
	}
	defer func() { _ = conn.Close() }() // nothing more is wanted
	_ = response.Body.Close()
	for range 2 { // hello, and the rows
		if _, _, err := conn.ReadMessage(); err != nil {
			return 0, err
		}
	}
	return read.Load(), nil
}
