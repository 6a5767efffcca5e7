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
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/testing/chromium"
	"github.com/lockctl/lockctl/internal/testing/testserver"
)

const (
	browserLocks   = 50_000
	browserViewers = 200
	probes         = 10
	windowRows     = 110 // rows that a browser requests at a time
)

// Names of the stats that a browserRunner reports.
const (
	firstPageLoad = "first page load, ms"
	firstPageSize = "first page size, KB"
	filterLatency = "filter latency p99, ms"
	consoleRSS    = "console memory, MB"
	pageHeap      = "JavaScript heap, MB"
)

// A browserRunner runs a console that shows many constantly changing locks to many simulated viewers and one real
// browser. It measures the time from a lock call until the browser has painted the change.
type browserRunner struct {
	consoleRunner
	probes []*trackedLock // the timed locks, named to sort first in the list
	tab    context.Context

	filterMillis, loadMillis, pageKB, rssMB, heapMB []float64
}

// openBrowserRunner returns an open function for a browserRunner with n held locks and the given number of viewers.
func openBrowserRunner(n, viewers int, dial dialer, backendURL func(env benchEnv) string) func(ctx context.Context, env benchEnv) (runner, error) {
	return func(ctx context.Context, env benchEnv) (runner, error) {
		b := &browserRunner{consoleRunner: consoleRunner{backend: env.backend, byName: map[string]*trackedLock{}}}
		if err := b.open(ctx, env, n, viewers, dial, backendURL(env)); err != nil {
			_ = b.close() // the first error is the one to report
			return nil, err
		}
		return b, nil
	}
}

func (b *browserRunner) open(ctx context.Context, env benchEnv, n, viewers int, dial dialer, backendURL string) error {
	tab, closeTab, err := chromium.Start(context.Background())
	if errors.Is(err, chromium.ErrMissing) {
		return testserver.NotInstalledError(err.Error())
	} else if err != nil {
		return err
	}
	b.tab = tab
	b.closers = append(b.closers, func() error { closeTab(); return nil })
	client, err := dial(ctx, env, sessionTTL)
	if err != nil {
		return err
	}
	b.closers = append(b.closers, client.Close)
	if err := b.createLocks(ctx, client, env.name, 2*n); err != nil {
		return err
	}
	for i := range probes {
		mutex, err := client.Mutex(fmt.Sprintf("0-probe-%d", i), nil)
		if err != nil {
			return err
		}
		b.probes = append(b.probes, &trackedLock{mutex: mutex})
	}
	if err := b.startConsole(ctx, env, backendURL); err != nil {
		return err
	}
	for i := range viewers {
		if err := b.addViewer(ctx, i, n); err != nil {
			return err
		}
	}
	return b.awaitReady(ctx)
}

// awaitReady polls /readyz until the console has loaded all objects.
func (b *browserRunner) awaitReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*cycleTimeout)
	defer cancel()
	for {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+b.addr+"/readyz", nil)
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

// addViewer connects a simulated viewer. Its scroll position and filter depend on i.
func (b *browserRunner) addViewer(ctx context.Context, i, n int) error {
	query := url.Values{"view": {"rows"}, "count": {strconv.Itoa(windowRows)}, "first": {strconv.Itoa(i * 37 % n)}}
	if i%2 == 1 {
		query.Set("q", strconv.Itoa(i%50)) // several filters, each shared by several viewers
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for {
		conn, resp, err := websocket.DefaultDialer.DialContext(ctx, "ws://"+b.addr+"/socket?"+query.Encode(), nil)
		if err == nil {
			v := &viewer{conn: conn, done: make(chan struct{})}
			b.closers = append(b.closers, v.close)
			go v.drain()
			return nil
		}
		if resp != nil {
			_ = resp.Body.Close()
		}
		if sleepErr := retry.Sleep(ctx, 20*time.Millisecond); sleepErr != nil {
			return fmt.Errorf("connect a viewer: %w", err)
		}
	}
}

// drain discards frames until the connection is closed.
func (v *viewer) drain() {
	defer close(v.done)
	for v.err == nil {
		var r io.Reader
		_, r, v.err = v.conn.NextReader()
		if v.err == nil {
			_, v.err = io.Copy(io.Discard, r)
		}
	}
}

// measure loads the page, times the probes and filters the list, while other locks change in the background.
func (b *browserRunner) measure(ctx context.Context, d time.Duration) ([]time.Duration, error) {
	changeCtx, stop := context.WithCancel(ctx)
	changed := make(chan error, 1)
	go func() {
		_, err := b.changeFor(changeCtx, time.Hour)
		changed <- err
	}()
	latencies, err := b.browse(ctx, d)
	stop()
	if changeErr := <-changed; err == nil && !errors.Is(changeErr, context.Canceled) {
		err = changeErr
	}
	return latencies, err
}

func (b *browserRunner) browse(ctx context.Context, d time.Duration) ([]time.Duration, error) {
	size, err := b.firstPageBytes(ctx)
	if err != nil {
		return nil, err
	}
	b.pageKB = append(b.pageKB, float64(size)/1000)
	start := time.Now()
	if err := chromedp.Do(b.tab, chromedp.Navigate("http://"+b.addr+"/locks")); err != nil {
		return nil, err
	}
	if err := b.awaitCondition(`document.querySelector('#link').dataset.state === 'live' && document.querySelectorAll('#rows tr').length > 0`); err != nil {
		return nil, err
	}
	b.loadMillis = append(b.loadMillis, float64(time.Since(start).Milliseconds()))
	latencies, err := b.measurePaints(ctx, d)
	if err != nil {
		return nil, err
	}
	for i := range 20 {
		took, err := chromedp.Run(b.tab, chromedp.Evaluate[float64](fmt.Sprintf(filterScript, i%9+1), chromedp.EvalAwaitPromise))
		if err != nil {
			return nil, err
		}
		b.filterMillis = append(b.filterMillis, took)
	}
	return latencies, b.recordMemory()
}

// filterScript types into the filter, and returns the milliseconds until the list shows the matching rows.
const filterScript = `(async (text) => {
	const filter = document.querySelector('#q');
	const began = performance.now();
	filter.value = text;
	filter.dispatchEvent(new Event('input'));
	const rows = () => [...document.querySelectorAll('#rows tr')];
	do await new Promise(requestAnimationFrame);
	while (performance.now() - began < 10000 && (!rows().length || !rows().every((tr) => tr.textContent.includes(text)) || !/^\d+ of/.test(document.querySelector('#count').textContent)));
	return performance.now() - began;
})('-%d')`

// paintScript records the time at which each probe's fencing token is first painted.
const paintScript = `(() => {
	window.painted = {};
	new MutationObserver(() => requestAnimationFrame(() => setTimeout(() => {
		for (const row of document.querySelectorAll('#rows [data-name^="0-probe-"]')) painted[row.dataset.turn] ??= Date.now();
	}))).observe(document.querySelector('#rows'), { subtree: true, childList: true, characterData: true, attributes: true });
})()`

// measurePaints acquires the probes in turn, and returns the time that the browser took to paint each acquisition.
func (b *browserRunner) measurePaints(ctx context.Context, d time.Duration) ([]time.Duration, error) {
	if err := chromedp.Do(b.tab, chromedp.Evaluate[chromedp.Void](paintScript)); err != nil {
		return nil, err
	}
	requestedAt := map[string]time.Time{}
	for i, start := 0, time.Now(); time.Since(start) < d || i < 2*probes; i++ {
		p := b.probes[i%probes]
		if p.hold != nil {
			if err := p.hold.Unlock(ctx); err != nil {
				return nil, err
			}
		}
		requested := time.Now()
		var err error
		p.hold, err = p.mutex.Lock(ctx)
		if err != nil {
			return nil, err
		}
		requestedAt[strconv.FormatUint(p.hold.Token(), 10)] = requested
		if err := retry.Sleep(ctx, 20*time.Millisecond); err != nil {
			return nil, err
		}
	}
	painted, err := b.awaitPainted(ctx)
	if err != nil {
		return nil, err
	}
	var latencies []time.Duration
	for token, requested := range requestedAt {
		if ms, ok := painted[token]; ok {
			latencies = append(latencies, time.UnixMilli(int64(ms)).Sub(requested))
		} else if b.isCurrentToken(token) {
			b.missed++ // earlier tokens may be superseded before the next frame
		}
	}
	return latencies, nil
}

// awaitPainted waits until the browser has painted every probe's current token or the wait times out. It returns each
// token's paint time in Unix milliseconds.
func (b *browserRunner) awaitPainted(ctx context.Context) (map[string]float64, error) {
	for deadline := time.Now().Add(cycleTimeout); ; {
		if err := retry.Sleep(ctx, time.Second); err != nil {
			return nil, err
		}
		painted, err := chromedp.Run(b.tab, chromedp.Evaluate[map[string]float64]("painted"))
		pending := slices.ContainsFunc(b.probes, func(p *trackedLock) bool { return painted[strconv.FormatUint(p.hold.Token(), 10)] == 0 })
		if err != nil || !pending || time.Now().After(deadline) {
			return painted, err
		}
	}
}

// isCurrentToken reports whether token is the fencing token of a probe's current hold.
func (b *browserRunner) isCurrentToken(token string) bool {
	return slices.ContainsFunc(b.probes, func(p *trackedLock) bool { return strconv.FormatUint(p.hold.Token(), 10) == token })
}

func (b *browserRunner) awaitCondition(condition string) error {
	for range int(cycleTimeout / (5 * time.Millisecond)) {
		ok, err := chromedp.Run(b.tab, chromedp.Evaluate[bool](condition))
		if ok || err != nil {
			return err
		}
		time.Sleep(5 * time.Millisecond)
	}
	return fmt.Errorf("timed out waiting for this condition in the browser: %s", condition)
}

// recordMemory records the console's resident memory and the page's JavaScript heap size.
func (b *browserRunner) recordMemory() error {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", b.console.PID()))
	if err == nil { // Linux only
		for line := range strings.Lines(string(status)) {
			if size, ok := strings.CutPrefix(line, "VmRSS:"); ok {
				kib, _ := strconv.ParseFloat(strings.Fields(size)[0], 64)
				b.rssMB = append(b.rssMB, kib*1024/1e6)
			}
		}
	}
	if _, err := chromedp.Call(b.tab, heapprofiler.CollectGarbage, cdp.Empty{}); err != nil {
		return err
	}
	heap, err := chromedp.Call(b.tab, runtime.GetHeapUsage, cdp.Empty{})
	b.heapMB = append(b.heapMB, heap.UsedSize/1e6)
	return err
}

func (b *browserRunner) stats() []report.Count {
	quantile := func(what string, all []float64, q float64) report.Count {
		slices.Sort(all)
		return report.Count{Name: what, Value: math.Round(all[int(q*float64(len(all)-1))])}
	}
	all := slices.DeleteFunc(b.consoleRunner.stats(), func(c report.Count) bool { return c.Name == consoleWatches })
	all = append(all, quantile(firstPageLoad, b.loadMillis, 0.5), quantile(firstPageSize, b.pageKB, 1), quantile(filterLatency, b.filterMillis, 0.99), quantile(pageHeap, b.heapMB, 1))
	if len(b.rssMB) > 0 {
		all = append(all, quantile(consoleRSS, b.rssMB, 1))
	}
	return all
}

// A countingConn counts the bytes read from a connection.
type countingConn struct {
	net.Conn
	read *atomic.Int64
}

func (c countingConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.read.Add(int64(n))
	return n, err
}

var assetLink = regexp.MustCompile(`(?:src|href)="(/assets/[^"]+)"`)

// firstPageBytes fetches everything that a browser needs to show the first rows, and returns the bytes transferred.
func (b *browserRunner) firstPageBytes(ctx context.Context) (int64, error) {
	var read atomic.Int64
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		var dialer net.Dialer
		conn, err := dialer.DialContext(ctx, network, addr)
		return countingConn{conn, &read}, err
	}
	client := http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
	get := func(path string) (string, error) {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+b.addr+path, nil)
		if err != nil {
			return "", err
		}
		response, err := client.Do(request) // the transport requests compression
		if err != nil {
			return "", err
		}
		defer response.Body.Close()
		body, err := io.ReadAll(response.Body)
		return string(body), err
	}
	page, err := get("/locks")
	if err != nil {
		return 0, err
	}
	for _, matches := range assetLink.FindAllStringSubmatch(page, -1) {
		if _, err := get(matches[1]); err != nil {
			return 0, err
		}
	}
	dialer := websocket.Dialer{NetDialContext: dial, EnableCompression: true}
	conn, response, err := dialer.DialContext(ctx, fmt.Sprintf("ws://%s/socket?view=rows&count=%d", b.addr, windowRows), nil)
	if err != nil {
		return 0, err
	}
	defer func() { _ = conn.Close() }()
	_ = response.Body.Close()
	for range 2 { // the hello message and the first rows
		if _, _, err := conn.ReadMessage(); err != nil {
			return 0, err
		}
	}
	return read.Load(), nil
}
