package console

import (
	"fmt"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

func TestBrowserWithoutScript(t *testing.T) {
	t.Parallel()
	_, url, s := startWithLocks(t)
	page := startBrowser(t).openTab(withoutScript())
	page.open(url + "/locks")
	text := collapseSpace(page.eval("document.body.innerText"))
	require.Contains(t, text, "JavaScript is disabled, so this page shows the state as of")
	require.Contains(t, text, "jobs/daily")
	require.Contains(t, text, "static as of")
	require.Contains(t, text, "Since (UTC)")
	require.NotContains(t, text, "j k move")

	s.emit(t, putEntry("taken/meanwhile", "8", 98, program("p")))
	eventually(t, "a reload should show the change", func() bool {
		page.do(chromedp.Reload())
		return page.eval("String(!!"+rowElement("etcd/lock/taken%2Fmeanwhile")+")") == "true"
	})
	page.typeInto("#q", "nightly")
	page.click("#filter button")
	page.waitFor("location.search === '?q=nightly' && document.querySelectorAll('#rows tr').length === 1")
	page.click("#rows a")
	page.waitFor("location.pathname === '/object' && document.body.innerText.includes('waiting')")
}

func TestBrowserOnAPhone(t *testing.T) {
	t.Parallel()
	_, url, s := startWithLocks(t)
	long := fmt.Sprintf("%0200d", 7)
	s.emit(t, putEntry("long/"+long, "8", 98, recipes.Owner{Program: long, Host: long, Label: long, User: long}))
	page := startBrowser(t).openTab(chromedp.EmulateViewport(390, 844, chromedp.EmulateMobile))
	for _, path := range []string{"/locks", "/lock?backend=etcd&name=jobs/daily", "/lock?backend=etcd&name=long/" + long, "/nothing"} {
		page.open(url + path)
		require.Equal(t, "390", page.eval("String(document.documentElement.scrollWidth)"), "%s fits the screen", path)
	}
	page.openLive(url + "/locks")
	// The cells of each row are stacked, and all are on the screen.
	require.Equal(t, "ok", page.eval(`[...document.querySelectorAll('#rows tr')].every((tr) => {
		const box = (name) => tr.querySelector('.c-' + name).getBoundingClientRect();
		return box('holder').top >= box('name').bottom - 1 && box('host').top >= box('holder').bottom - 1 &&
			['name', 'holder', 'held', 'queue', 'host', 'backend'].every((name) => box(name).right <= 390 && box(name).width > 0);
	}) ? 'ok' : document.querySelector('#rows').innerHTML`))
	require.Equal(t, "row", page.eval("document.querySelector('#rows tr').role"), "screen readers still see a table")
}

func TestBrowserVirtualizesLongList(t *testing.T) {
	t.Parallel()
	url, s := startWithManyLocks(t)
	page := startBrowser(t).openTab()
	page.openLive(url + "/locks")
	const (
		first = "document.querySelector('#rows tr').dataset.name"
		last  = "[...document.querySelectorAll('#rows tr')].at(-1).dataset.name"
		count = "document.querySelectorAll('#rows tr').length"
		// The list is as tall as if all rows were rendered, give or take one row.
		length = "Math.abs(document.querySelector('#list').offsetHeight / document.querySelector('#rows tr').offsetHeight - 311) < 2"
	)
	page.waitFor(first + " === 'lock-000' && " + count + " < 150 && " + length)
	page.waitFor("document.querySelector('#count').innerText === '310 objects'")
	page.eval("scrollTo(0, document.body.scrollHeight), ''")
	page.waitFor(last + " === 'lock-309' && " + count + " < 150 && " + length)
	require.Equal(t, "311", page.eval("[...document.querySelectorAll('#rows tr')].at(-1).ariaRowIndex"))
	page.press("k")
	require.Equal(t, "lock-309", page.eval("document.activeElement.closest('tr').dataset.name"))
	for last := ""; last != "lock-209"; last = page.eval("document.activeElement.closest('tr').dataset.name") {
		page.press("k") // one at a time, because a burst of keys can outrun the server
	}
	page.press("\r")
	page.waitFor("location.pathname === '/object' && " + isLive)
	page.press("u")
	page.waitFor("location.pathname === '/locks' && document.activeElement.closest('tr')?.dataset.name === 'lock-209'")
	s.emit(t, putEntry("lock-210", "b", 998, program("q")))
	page.waitFor(rowElement("etcd/lock/lock-210") + ".dataset.depth === '1'")

	page.press("/", "3", "0", "5")
	page.waitForRows("lock-305")
	page.waitFor("document.querySelector('#count').innerText === '1 of 310 objects'")
	s.emit(t, putEntry("lock-305", "b", 999, program("q")))
	page.waitFor(rowElement("etcd/lock/lock-305") + ".dataset.depth === '1'")
	page.press("\u001b")
	page.waitFor(first + " === 'lock-000' && " + length)

	// On a phone, rows are taller and vary in height.
	page.do(chromedp.EmulateViewport(390, 844, chromedp.EmulateMobile))
	page.waitFor("document.querySelector('#list').offsetHeight > 310 * 60")
	page.eval("scrollTo(0, 155 * 80), ''")
	page.waitFor("/^lock-1[3-7]/.test(document.elementFromPoint(200, 400).closest('#rows tr')?.dataset.name)")
}

func TestBrowserColorSchemes(t *testing.T) {
	t.Parallel()
	_, url, _ := startWithLocks(t)
	page := startBrowser(t).openTab()
	for _, path := range []string{"/locks", "/lock?backend=etcd&name=jobs/daily", "/lock?backend=etcd&name=free"} {
		page.openLive(url + path)
		page.requireContrast(path)
	}
	background := func(scheme string) string {
		page.do(withScheme(scheme))
		return page.eval("getComputedStyle(document.body).backgroundColor")
	}
	require.NotEqual(t, background("light"), background("dark"))
}

// requireContrast checks the contrast of all text in both color schemes.
func (b *tab) requireContrast(what string) {
	b.t.Helper()
	// contrast evaluates to the lowest contrast ratio between any text and its background.
	const contrast = `(() => {
		const rgb = (color) => color.match(/[\d.]+/g).map(Number);
		const light = (color) => {
			const [r, g, b] = rgb(color).map((c) => (c /= 255) <= 0.03928 ? c / 12.92 : ((c + 0.055) / 1.055) ** 2.4);
			return 0.2126 * r + 0.7152 * g + 0.0722 * b;
		};
		const behind = (node) => {
			for (; node; node = node.parentElement) {
				const color = getComputedStyle(node).backgroundColor;
				if (rgb(color)[3] !== 0) return color;
			}
		};
		let least = 21;
		for (const node of document.querySelectorAll('body *')) {
			if (![...node.childNodes].some((n) => n.nodeType === 3 && n.data.trim()) || !node.checkVisibility()) continue;
			const [a, b] = [light(getComputedStyle(node).color), light(behind(node))].sort((x, y) => y - x);
			least = Math.min(least, (a + 0.05) / (b + 0.05));
		}
		return String(least);
	})()`
	for _, scheme := range []string{"light", "dark"} {
		b.do(withScheme(scheme))
		var ratio float64
		_, err := fmt.Sscan(b.eval(contrast), &ratio)
		require.NoError(b.t, err)
		require.GreaterOrEqual(b.t, ratio, 4.5, "%s, %s", what, scheme)
	}
}

func TestBrowserEscapesUntrustedText(t *testing.T) {
	t.Parallel()
	_, page, _, s := openList(t, "/locks")
	const evil = "\u202e" + `"><img src=x onerror="document.title='evil'"><script>document.title='evil'</script>`
	s.emit(t, putEntry(evil, evil, 5, recipes.Owner{Program: evil, Label: evil, User: evil, Host: evil}))
	page.waitFor("document.querySelectorAll('#rows tr').length === 1")
	require.Equal(t, "0 0", page.eval("document.images.length + ' ' + document.querySelectorAll('tbody script').length"))
	require.Equal(t, "Locks · lockctl", page.eval("document.title"))
	require.Contains(t, page.eval("document.querySelector('#rows').innerText"), `\u202e`)
	page.click("#rows a")
	page.waitFor("location.pathname === '/object' && document.querySelectorAll('.queue tbody tr').length === 1")
	require.Equal(t, "0", page.eval("String(document.images.length)"))
}

func TestBrowserEnforcesContentSecurityPolicy(t *testing.T) {
	t.Parallel()
	_, url, _ := startWithLocks(t)
	page := startBrowser(t).openTab()
	page.openLive(url + "/locks")
	require.Empty(t, page.consoleErrors())
	page.eval("document.body.setAttribute('style', 'color: red'), ''")
	page.eval("(() => { try { document.body.innerHTML = '<b>'; } catch (e) { return String(e); } return ''; })()")
	eventually(t, "the browser should report both violations", func() bool { return len(page.consoleErrors()) >= 2 })
	page.mu.Lock()
	page.log = nil // the violations were intentional
	page.mu.Unlock()
}
