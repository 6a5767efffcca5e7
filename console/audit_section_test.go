package console

import (
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"html"
	"io"
	"iter"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
	"github.com/lockctl/lockctl/record"
)

const auditPolicy = `
rules:
  - {groups: sre, may: all}
  - {groups: billing, clusters: prod, names: billing/, may: see}
  - {groups: api, names: deploy/api, may: see-values}`

// sampleActs returns audit entries by backend. Each reason is "why-" and a number that increases with time.
func sampleActs() map[string][]recipes.Act {
	act := func(n int, user string, do recipes.Action, kind recipes.Kind, name string) recipes.Act {
		return recipes.Act{
			Do: do, Kind: kind, Name: name, Reason: fmt.Sprint("why-", n), At: baseTime.Add(time.Duration(n) * time.Hour),
			By: recipes.Owner{Program: "lockctl", Host: "bastion-1", PID: n, User: user},
		}
	}
	removal := act(3, "dba", recipes.ActRemove, recipes.KindRegister, "billing/key")
	removal.Before = "s3cr3t"
	return map[string][]recipes.Act{
		"prod": {
			act(1, "oncall", recipes.ActBreak, recipes.KindLock, "deploy/api"), removal,
			act(4, "oncall", recipes.ActFreeze, recipes.KindLock, "deploy/"), act(5, "oncall-2", recipes.ActFreeze, recipes.KindLock, "*"),
			act(7, "dba", recipes.ActBreak, recipes.KindLock, "deploy/api-2"),
		},
		"staging": {act(2, "oncall", recipes.ActPause, recipes.KindQueue, "billing/mail"), act(6, "dba", recipes.ActFreeze, recipes.KindLock, "bill*")},
	}
}

// startWithActs starts a console whose backends "prod" and "staging" have the given audit entries. They are in the
// history database if opts has one, and otherwise in the backends.
func startWithActs(t *testing.T, opts Options, acts map[string][]recipes.Act) string {
	var backends []Backend
	for _, name := range []string{"prod", "staging"} {
		client := openMemory(t, memory.NewServer(), recipes.Owner{})
		backends = append(backends, Backend{Name: name, Recorded: "mem://" + name, Client: client})
		for _, a := range acts[name] {
			if log, ok := opts.Record.(auditLog); ok {
				require.NoError(t, log.Note(t.Context(), "mem://"+name, a))
			} else {
				require.NoError(t, client.NoteAct(t.Context(), a))
			}
		}
	}
	opts.TrustedProxies = loopback
	c := must(New(backends, &opts))
	address := serve(t, c)
	awaitLive(t, c)
	return address
}

// reasonsIn returns the numbers of the sample entries in a page or a file.
func reasonsIn(text string) string {
	return strings.ReplaceAll(strings.Join(regexp.MustCompile(`why-\d+`).FindAllString(text, -1), " "), "why-", "")
}

func TestAuditLogFiltersAndAccess(t *testing.T) {
	t.Parallel()
	for source, recorder := range map[string]Recorder{"history": openHistory(t), "backends": nil} {
		t.Run(source, func(t *testing.T) {
			address := startWithActs(t, Options{Record: recorder, Access: parsePolicy(auditPolicy)}, sampleActs())
			read := func(group, path string) string {
				response, body := fetch(t, http.MethodGet, address+path, userHeader("someone", group))
				require.Equal(t, http.StatusOK, response.code, body)
				return body
			}
			for _, c := range []struct{ group, query, want string }{
				{"sre", "", "7 6 5 4 3 2 1"},
				{"sre", "user=oncall", "4 2 1"},
				{"sre", "action=freeze", "6 5 4"},
				{"sre", "name=deploy/api", "1"},
				{"sre", "name=deploy/", "7 4 1"},
				{"sre", "name=bill*", "6 3 2"},
				{"sre", "kind=queue", "2"},
				{"sre", "backend=staging", "6 2"},
				{"sre", "user=dba&action=break&kind=lock&cluster=prod", "7"},
				{"sre", "since=2026-12-01T05:00Z&until=2026-12-01T07:00Z", "3 2"},
				{"billing", "", "5 3"},
				{"billing", "name=deploy/", ""},
				{"api", "", "5 4 1"},
			} {
				require.Equal(t, c.want, reasonsIn(read(c.group, "/audit?"+c.query)), c)
				require.Equal(t, c.want, reasonsIn(read(c.group, "/audit.csv?"+c.query)), c)
			}
			for _, path := range []string{"/audit", "/audit.csv"} {
				require.Contains(t, read("sre", path), "s3cr3t")
				require.NotContains(t, read("billing", path), "s3cr3t")
				require.NotContains(t, read("billing", path), "staging")
				response, _ := fetch(t, http.MethodGet, address+path+"?backend=staging", userHeader("someone", "billing"))
				require.Equal(t, http.StatusNotFound, response.code)
			}
			page := read("sre", "/audit")
			require.Contains(t, page, `href="/object?backend=staging&amp;kind=queue&amp;name=billing/mail"`)
			require.Equal(t, recorder == nil, strings.Contains(page, "no history database"))
		})
	}
}

func TestAuditLogRefusesBadParameters(t *testing.T) {
	t.Parallel()
	address := startWithActs(t, Options{}, sampleActs())
	for query, want := range map[string]string{
		"?since=soon": "Invalid since", "?since=1h&until=2h": "must be later", "?cursor=x": "Invalid cursor", "?operator=dba": "Use “user”",
		"?action=Break": "in lower case", ".csv?action=paus": "in lower case", "?reason=why": "not supported",
		"?kind=Queues": "use “queue”", "?action=break,ask": "a single action", "?user=a&user=b": "several values", ".csv?limit=5": "not supported",
	} {
		response, page := get(t, address+"/audit"+query)
		require.Equal(t, http.StatusBadRequest, response.code, query)
		require.Contains(t, page, want)
	}
}

// TestAuditLogPagesAndExport has entries with equal times in both backends, and hidden entries between them.
func TestAuditLogPagesAndExport(t *testing.T) {
	t.Parallel()
	const n = 2*auditPageSize + 30
	acts := map[string][]recipes.Act{}
	for i := range n {
		a := recipes.Act{Do: recipes.ActAsk, Kind: recipes.KindLock, Name: "deploy/api", Part: fmt.Sprint(i), At: baseTime.Add(time.Duration(i/7) * time.Second)}
		a.Reason = fmt.Sprintf("=why-%d, \"<b>\"\n", i)
		hidden := a
		hidden.Name = "other"
		backend := []string{"prod", "staging"}[i%2]
		acts[backend] = append(acts[backend], a, hidden)
	}
	address := startWithActs(t, Options{Record: openHistory(t), Access: parsePolicy(auditPolicy)}, acts)
	var paged []string
	for path := "/audit?action=ask"; path != ""; {
		_, page := fetch(t, http.MethodGet, address+path, userHeader("someone", "api"))
		require.NotContains(t, page, `"<b>`)
		paged, path = append(paged, reasonsIn(page)), ""
		if next := regexp.MustCompile(`rel="next" href="([^"]+)"`).FindStringSubmatch(page); next != nil {
			path = html.UnescapeString(next[1])
			require.Contains(t, path, "action=ask")
		}
	}
	require.Len(t, paged, 3)
	response, file := fetch(t, http.MethodGet, address+"/audit.csv?action=ask", userHeader("someone", "api"))
	require.Contains(t, response.header.Get("Content-Disposition"), "attachment")
	require.Equal(t, strings.Join(paged, " "), reasonsIn(file))
	reasons := map[string]bool{}
	for _, row := range must(csv.NewReader(strings.NewReader(file)).ReadAll())[1:] {
		require.Regexp(t, `^'=why-\d+, "<b>"\\n$`, row[11])
		reasons[row[11]] = true
	}
	require.Len(t, reasons, n)
}

// A brokenAudit is a history database whose reads of audit entries fail after some rows.
type brokenAudit struct {
	fakeHistory
	rows int
}

func (b *brokenAudit) Acts(context.Context, record.Query) iter.Seq2[record.Act, error] {
	return func(yield func(record.Act, error) bool) {
		for range b.rows {
			if !yield(record.Act{Act: recipes.Act{Do: recipes.ActAsk, Name: "deploy", At: baseTime}}, nil) {
				return
			}
		}
		yield(record.Act{}, errors.New("connection reset"))
	}
}

func TestFailedAuditExportDoesNotLookComplete(t *testing.T) {
	t.Parallel()
	address := startWithActs(t, Options{Record: &brokenAudit{}}, nil)
	for _, path := range []string{"/audit", "/audit.csv"} {
		response, page := get(t, address+path)
		require.Equal(t, http.StatusServiceUnavailable, response.code)
		require.Contains(t, page, "connection reset")
	}
	for _, rows := range []int{1, 3000} {
		address = startWithActs(t, Options{Record: &brokenAudit{rows: rows}}, nil)
		for _, encoding := range []string{"", "identity"} { // by default, the client requests gzip and decodes it
			request := must(http.NewRequestWithContext(t.Context(), http.MethodGet, address+"/audit.csv", nil))
			request.Header.Set("Accept-Encoding", encoding)
			if encoding == "" {
				request.Header.Del("Accept-Encoding")
			}
			response, err := http.DefaultClient.Do(request)
			require.NoError(t, err)
			file, err := io.ReadAll(response.Body)
			require.NoError(t, response.Body.Close())
			require.ErrorIs(t, err, io.ErrUnexpectedEOF)
			require.Contains(t, string(file), incompleteExport)
		}
	}
}

func TestAuditLogNamesMissingBackends(t *testing.T) {
	t.Parallel()
	store := newFakeStore("etcd")
	_, address := startConsole(t, nil, store) // it never connects
	_, page := get(t, address+"/audit")
	require.Contains(t, textOf(page), "etcd is unreachable")
	require.NotContains(t, page, "The audit log is empty")
	response, _ := get(t, address+"/audit.csv")
	require.Equal(t, http.StatusServiceUnavailable, response.code)

	leases, _ := startLeaseConsole(t, holdLease(t), nil)
	_, page = get(t, leases.url+"/audit")
	require.Contains(t, textOf(page), "has no audit log of its own")
}

// TestBrowserAuditLog answers "What did my colleagues do yesterday?" in a time zone whose days differ from those of UTC.
func TestBrowserAuditLog(t *testing.T) {
	t.Parallel()
	browser := startBrowser(t)
	zone := time.FixedZone("", 14*60*60)
	year, month, day := time.Now().In(zone).Date()
	today := time.Date(year, month, day, 0, 0, 0, 0, zone)
	yesterday := today.AddDate(0, 0, -1)
	acts := sampleActs()
	for i, at := range []time.Time{yesterday.Add(-time.Second), yesterday, yesterday.Add(time.Hour), today.Add(-time.Second), today} {
		acts["prod"][i].At = at
	}
	acts["prod"][2].After = "until " + today.UTC().Format(time.RFC3339)
	delete(acts, "staging")
	page := browser.openTab(command(emulation.SetTimezoneOverride, emulation.SetTimezoneOverrideParams{TimezoneID: "Pacific/Kiritimati"}))
	page.open(startWithActs(t, Options{Record: openHistory(t)}, acts))
	page.click(`.sections a[href="/audit"]`)
	page.waitFor(`document.querySelector('.audit') && document.readyState === 'complete'`)
	page.click(`[data-days-ago="1"]`)
	const isYesterday = `document.readyState === 'complete' && document.querySelector('.chip[aria-current="true"]')?.innerText === 'Yesterday'`
	page.waitFor(isYesterday)
	table := page.eval("document.querySelector('.audit').innerText")
	require.Equal(t, "5 4 3", reasonsIn(table))
	require.Contains(t, table, yesterday.Format(time.DateTime))
	require.Contains(t, table, "until "+today.Format(time.DateTime))
	page.checkAccessibility()

	page.typeInto(`[name="user"]`, "dba")
	page.click(".audit-filter button")
	page.waitFor("location.search.includes('user=dba') && " + isYesterday)
	_, file := get(t, page.eval("document.querySelector('#export').href"))
	require.Equal(t, "3", reasonsIn(file))
	page.do(chromedp.EmulateViewport(390, 844, chromedp.EmulateMobile))
	require.Equal(t, "390", page.eval("String(document.documentElement.scrollWidth)"))
	page.checkAccessibility()
}
