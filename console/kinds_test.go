package console

import (
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// putMember returns an event that adds a holder, waiter or member in any space. value contains additional metadata
// fields, as JSON without braces.
func putMember(space, name, id string, revision uint64, kind recipes.Kind, value string, owner recipes.Owner) driver.Event {
	ownerJSON := must(json.Marshal(owner))
	metadata := fmt.Sprintf(`{"kind":%q,"timed":true,"since":%q,%s`, kind, time.Now().Add(-time.Minute).Format(time.RFC3339Nano), ownerJSON[1:])
	if value != "" {
		metadata = strings.TrimSuffix(metadata, "}") + "," + value + "}"
	}
	return putRaw(space, name, id, revision, metadata)
}

func putRaw(space, name, id string, revision uint64, value string) driver.Event {
	return driver.Event{Type: driver.Put, Entry: driver.Entry{
		Queue: driver.Queue{Space: space, Name: name}, ID: id, Revision: revision, Version: revision,
		Session: "session-" + id, Value: []byte(value),
	}}
}

// putValue returns an event that writes a stored value, such as that of a register.
func putValue(space, name string, revision uint64, value string, by recipes.Owner) driver.Event {
	ownerJSON := must(json.Marshal(by))
	return putRaw(space, name, fmt.Sprint("v", revision), revision,
		fmt.Sprintf(`{"id":"x","by":%s,"at":"2026-03-01T12:00:00Z","value":%s}`, ownerJSON, value))
}

// putItem returns an event that adds an item to the queue "mail". value contains additional JSON fields.
func putItem(id string, revision uint64, value string, by recipes.Owner) driver.Event {
	ownerJSON := must(json.Marshal(by))
	return putRaw(driver.SpaceItem, "mail"+driver.PartSeparator+id, fmt.Sprint("v", revision), revision,
		fmt.Sprintf(`{"by":%s,"at":"2026-03-01T12:00:00Z","value":"what is to be done"%s}`, ownerJSON, value))
}

// putPause returns an event that pauses the queue "mail".
func putPause(revision uint64, by recipes.Owner) driver.Event {
	return putValue(driver.SpaceClaim, "mail"+driver.PartSeparator, revision, `{"reason":"<new> server"}`, by)
}

func deletionOf(ev driver.Event) driver.Event {
	return driver.Event{Type: driver.Delete, Entry: driver.Entry{Queue: ev.Entry.Queue, ID: ev.Entry.ID}}
}

// limiterRecord returns the stored state of a limiter.
func limiterRecord(admitted, denied int) string {
	return fmt.Sprintf(`{"rate":{"tokens":100,"per":1000000000},"burst":50,"policy":"bucket","mode":"leased","period":1000000000,"born":"x",`+
		`"t":5,"level":20,"procs":{"p1":{"who":"app@api-1:7","out":30,"until":9,"demand":80}},"admitted":%d,"denied":%d}`, admitted, denied)
}

// allKinds returns the events that create one object of each kind. ownerOn returns the owner for a host.
func allKinds(ownerOn func(host string) recipes.Owner) []driver.Event {
	const claims, waitQueue = driver.SpaceClaim, driver.SpaceTurn
	later := time.Now().Add(time.Hour).Format(time.RFC3339)
	return []driver.Event{
		putMember(driver.SpaceLock, "pool", "s1", 10, recipes.KindSemaphore, `"permits":2,"limit":5`, ownerOn("web-1")),
		putValue(driver.SpaceLimit, "pool", 9, "5", ownerOn("web-1")),
		putMember(driver.SpaceLock, "main", "e1", 11, recipes.KindElection,
			`"published":{"priority":3,"lead":{"term":"11264","value":"10.0.0.1:80","since":"2026-03-01T12:00:00Z"}}`, ownerOn("ctl-1")),
		putMember(driver.SpaceLock, "main", "e2", 12, recipes.KindElection, `"published":{"priority":7}`, ownerOn("ctl-2")),
		putMember(driver.SpaceLock, "job", "m1", 13, recipes.KindMutex, "", ownerOn("app-1")),
		putMember(driver.SpaceLock, "boss", "b1", 14, "boss", "", ownerOn("app-2")),
		putMember(driver.SpaceGroup, "web", "g1", 15, recipes.KindGroup, `"published":{"addr":"10.0.0.2"}`, ownerOn("web-2")),
		putMember(driver.SpaceGroup, "web", "g2", 16, recipes.KindGroup, "", ownerOn("web-3")),
		putItem("ready-1", 20, `,"priority":4`, ownerOn("shop-1")), putItem("delayed-1", 21, `,"due":"`+later+`"`, ownerOn("shop-1")),
		putItem("taken-1", 22, `,"attempts":2`, ownerOn("shop-1")), putItem("dead-1", 23, `,"dead":"poison message"`, ownerOn("shop-1")),
		putMember(claims, "mail"+driver.PartSeparator+"taken-1", "c1", 24, recipes.KindQueue, "", ownerOn("mail-1")),
		putMember(waitQueue, "mail", "t1", 25, recipes.KindQueue, "", ownerOn("mail-2")),
		putValue(driver.SpaceRegister, "config", 30, `{"limit":20,"hosts":["a","b"]}`, ownerOn("adm-1")),
		putValue(driver.SpaceCounter, "builds", 31, "42", ownerOn("ci-1")),
		putValue(driver.SpaceLatch, "ready", 32, `{"id":"x","total":5,"left":3}`, ownerOn("web-4")),
		putValue(driver.SpaceBarrier, "frozen", 33, "{}", ownerOn("adm-2")),
		putValue(driver.SpaceRound, "phase", 34, `{"count":2,"number":7,"members":["d1"]}`, ownerOn("etl-1")),
		putMember(driver.SpaceDoubleBarrier, "phase", "d1", 35, recipes.KindDoubleBarrier, "", ownerOn("etl-1")),
		putMember(driver.SpaceDoubleBarrier, "phase", "d2", 36, recipes.KindDoubleBarrier, "", ownerOn("etl-2")),
		putValue(driver.SpaceResult, "pay", 37, `[{"key":"order/1","value":"the result"}]`, ownerOn("pay-1")),
		putMember(driver.SpaceOnce, "pay"+driver.PartSeparator+"order/2", "o1", 38, recipes.KindOnce, "", ownerOn("pay-2")),
		putValue(driver.SpaceRate, "api", 40, limiterRecord(500, 20), ownerOn("api-1")),
		putMember(driver.SpaceInbox, "session-m1", "n1", 39, "ask", "", ownerOn("adm-3")),
	}
}

func TestPartitionAndJobPages(t *testing.T) {
	t.Parallel()
	s := newFakeStore("etcd")
	c, url := startConsole(t, &Options{ShowValues: true}, s)
	shard := func(number, id string, revision uint64, member string) driver.Event {
		ev := putMember(driver.SpaceShard, "ingest"+driver.PartSeparator+number, id, revision, "shard",
			fmt.Sprintf(`"published":{"member":%q,"shards":5}`, member), appOn("etl-1"))
		ev.Entry.Session = "session-of-" + member
		return ev
	}
	member := putMember(driver.SpacePartition, "ingest", "p1", 10, recipes.KindGroup, `"published":{"member":"one","shards":5,"weight":3}`, appOn("etl-1"))
	member.Entry.Session = "session-of-one"
	s.load(t, member,
		shard("0", "s0", 11, "one"), shard("1", "s1", 11, "one"), shard("3", "s3", 11, "one"), shard("1", "s2", 12, "two"),
		putMember(driver.SpaceLock, "nightly", "j1", 13, recipes.KindJob, "", appOn("ctl-1")),
		putValue(driver.SpaceJob, "nightly", 14, `{"schedule":"CRON_TZ=UTC 0 3 * * *","settled":"2026-03-01T03:00:00Z",`+
			`"last":{"tick":"2026-03-01T03:00:00Z","attempt":1,"token":"7","outcome":"completed"}}`, appOn("ctl-1")),
		putValue(driver.SpaceJob, "broken", 15, `7`, appOn("ctl-1")),
	)
	awaitLive(t, c)
	_, page := get(t, url+"/locks")
	row := rowCells(t, page, "ingest")
	require.Equal(t, "partition", row["kind"])
	require.Equal(t, "1 waiting", row["queue"])
	require.Contains(t, row["holder"], "1 member, 3 shards owned")
	row = rowCells(t, page, "nightly")
	require.Equal(t, "job", row["kind"])
	require.Equal(t, "app completed next 2 Mar 03:00:00 UTC", row["holder"])
	require.Contains(t, rowCells(t, page, "broken")["holder"], "malformed stored state")
	require.Contains(t, page, `<symbol id="kind-partition"`)
	require.Contains(t, page, `<symbol id="kind-job"`)
	_, page = get(t, url+"/object?backend=etcd&kind=partition&name=ingest")
	_, nightly := get(t, url+"/object?backend=etcd&kind=job&name=nightly")
	for _, want := range []string{"Idle. The job&#39;s lock is held by app on ctl-1 . The next tick is due on 2 Mar 03:00:00 UTC . Last run: completed (scheduled on 1 Mar 03:00:00 UTC ago ).", "Schedule CRON_TZ=UTC 0 3 * * *", "1 holder app ctl-1 7"} {
		require.Contains(t, textOf(nightly), want)
	}
	for _, want := range []string{"Shards owned 3 of 5", "Moving 1", "1 one app etl-1 7 3 3 shards (0–1, 3)", "1 one two"} {
		require.Contains(t, textOf(page), want)
	}
}

func appOn(host string) recipes.Owner { return recipes.Owner{Program: "app", Host: host, PID: 7} }

// startWithAllKinds starts a console with one object of each kind.
func startWithAllKinds(t *testing.T) (string, *fakeStore) {
	_, url, s := startSynced(t, &Options{ShowValues: true}, allKinds(appOn)...)
	return url, s
}

// rowCells returns the text of each cell in an object's row, by column. The key "row" has the row's HTML.
func rowCells(t *testing.T, page, name string) map[string]string {
	t.Helper()
	row := regexp.MustCompile(`(?s)<tr[^>]* data-name="` + name + `".*?</tr>`).FindString(page)
	require.NotEmpty(t, row, name)
	all := map[string]string{}
	for _, m := range regexp.MustCompile(`(?s)class="c-([a-z]+)[^"]*"[^>]*>(.*?)</t[dh]>`).FindAllStringSubmatch(row, -1) {
		text := regexp.MustCompile(`<[^>]*>`).ReplaceAllString(m[2], " ")
		all[m[1]] = strings.Join(strings.Fields(text), " ")
	}
	all["row"] = row
	return all
}

func TestListOfAllKinds(t *testing.T) {
	t.Parallel()
	url, _ := startWithAllKinds(t)
	_, page := get(t, url+"/locks")
	for name, want := range map[string]struct{ kind, holder, host, queue string }{
		"pool":   {"semaphore", "app", "web-1 7", "–"},
		"main":   {"election", "app 10.0.0.1:80", "ctl-1 7", "next: ctl-2 1 waiting"},
		"job":    {"mutex", "app", "app-1 7", "–"},
		"boss":   {"boss", "app", "app-2 7", "–"},
		"web":    {"group", "2 members web-2 web-3", "–", "–"},
		"mail":   {"queue", "ready delayed taken dead 1 ready, 1 delayed, 1 taken, 1 dead", "–", "1 idle"},
		"config": {"register", `{&#34;limit&#34;:20,&#34;hosts&#34;:[&#34;a&#34;,&#34;b&#34;]}`, "adm-1 7", "–"},
		"builds": {"counter", "42", "ci-1 7", "–"},
		"ready":  {"latch", "3 of 5 remaining", "web-4 7", "–"},
		"frozen": {"barrier", "set by app", "adm-2 7", "–"},
		"phase":  {"double-barrier", "round 7, 1 of 2 participants still working", "etl-1 7", "1 waiting"},
		"pay":    {"once", "1 running, 1 result stored", "pay-1 7", "–"},
		"api":    {"limiter", "full rest 100/s burst 50, 20 available, 30 leased to 1 process", "api-1 7", "–"},
	} {
		row := rowCells(t, page, name)
		require.Equal(t, want.kind, row["kind"], name)
		require.Equal(t, want.holder, row["holder"], name)
		require.Equal(t, want.host, row["host"], name)
		require.Equal(t, want.queue, row["queue"], name)
		shape := "kind-" + want.kind
		if want.kind == "boss" {
			shape = "kind-lock"
		}
		require.Contains(t, row["row"], `<use href="#`+shape+`">`, "each kind has an icon")
		require.Contains(t, page, `<symbol id="`+shape+`"`)
	}
	require.Len(t, listedNames(page), 13, "inboxes, limits and claims are not listed")
	require.NotContains(t, page, "what is to be done")
	_, overview := get(t, url)
	require.Contains(t, overview, "Work items")
	require.Contains(t, overview, "1 dead")
	require.Contains(t, page, `class="list single"`, "one backend needs no column")
}

// kindLinks returns each kind link as "kind count", and the selected kind followed by "!".
func kindLinks(page string) (all []string, current string) {
	for _, m := range regexp.MustCompile(`(?s)<a class="chip"[^>]*data-kind="([^"]*)"[^>]*aria-current="([a-z]+)".*?<b class="num">(\d+)</b>`).FindAllStringSubmatch(page, -1) {
		all = append(all, m[1]+" "+m[3])
		if m[2] == "true" {
			current += m[1] + "!"
		}
	}
	return all, current
}

func TestListFiltersByKind(t *testing.T) {
	t.Parallel()
	url, _ := startWithAllKinds(t)
	_, page := get(t, url+"/locks")
	all, current := kindLinks(page)
	require.Equal(t, []string{
		" 13", "lock 4", "mutex 1", "semaphore 1", "election 1", "group 1", "queue 1", "register 1", "counter 1",
		"latch 1", "barrier 1", "double-barrier 1", "once 1", "limiter 1", "boss 1",
	}, all)
	require.Equal(t, "!", current)
	for query, want := range map[string]string{
		"kind=queue": "mail", "kind=lock": "boss job main pool", "kind=mutex": "job", "kind=boss": "boss",
		"kind=rwmutex": "", "kind=lock&q=ctl-2": "main", "kind=queue&q=taken-1": "mail", "q=double": "phase", "q=mail-1": "mail",
		"kind=%22%3E%3Cscript%3E": "", "q=order/2": "pay", "q=adm-1": "config",
	} {
		_, page := get(t, url+"/locks?"+query)
		require.Equal(t, want, strings.Join(listedNames(page), " "), query)
		require.NotContains(t, page, `"><script>`)
	}
	_, page = get(t, url+"/locks?kind=rwmutex&q=a&sort=kind")
	all, current = kindLinks(page)
	require.Contains(t, all, "rwmutex 0", "the selected kind is listed even if it has no objects")
	require.Equal(t, "rwmutex!", current)
	require.Contains(t, page, `href="/locks?kind=queue&amp;q=a&amp;sort=kind"`, "links keep the search text and the sort order")
	require.Contains(t, page, `<input type="hidden" name="kind" value="rwmutex">`)
	require.Contains(t, page, ">0 of 13 objects<")
	_, page = get(t, url+"/locks?sort=kind")
	require.Equal(t, "frozen boss builds phase main web ready api job pay mail config pool", strings.Join(listedNames(page), " "))
	_, page = get(t, url+"/locks?sort=held")
	require.Equal(t, []string{"api", "builds", "config", "frozen", "pay", "phase", "ready"}, listedNames(page)[:7], "stored values tie, and are older than the locks")
	require.Equal(t, []string{"mail", "web"}, listedNames(page)[11:], "objects without a time come last")
}

// summaryOf returns the summary sentence at the top of an object's page.
func summaryOf(page string) string {
	match := regexp.MustCompile(`(?s)<p class="said">(.*?)</p>`).FindStringSubmatch(page)
	if match == nil {
		return ""
	}
	return regexp.MustCompile(`<span class="unscripted">.*?</span>|<[^>]*>`).ReplaceAllString(match[1], "")
}

// textOf returns a page's text without markup.
func textOf(page string) string {
	page = regexp.MustCompile(`(?s)<(script|style|symbol).*?</`).ReplaceAllString(page, "<")
	return strings.Join(strings.Fields(regexp.MustCompile(`<[^>]*>`).ReplaceAllString(page, " ")), " ")
}

func TestPageOfEachKind(t *testing.T) {
	t.Parallel()
	url, _ := startWithAllKinds(t)
	for object, wants := range map[string][]string{
		"semaphore&name=pool":       {"Permits in use 2 of 5", "holder app web-1 7 2 ", "Completed holds"},
		"election&name=main":        {"State has leader", "by app on ctl-1 in term 11264. The next candidate is app on ctl-2 , which has waited", "Value 10.0.0.1:80", "1 leader app ctl-1 7 3 ", "2 candidate app ctl-2 7 7 ", "Completed terms"},
		"mutex&name=job":            {"State held", "1 holder app app-1 7"},
		"boss&name=boss":            {"State held", "1 holder app app-2 7"},
		"group&name=web":            {"Members 2", "1 app web-2 7 {&#34;addr&#34;:&#34;10.0.0.2&#34;}", "2 app web-3 7 – "},
		"queue&name=mail":           {"All 4 Ready 1 Delayed 1 Taken 1 Dead 1", "ready-1 ready 4 0 ", "delayed-1 due in", "UTC delayed 0 0", "taken-1 app mail-1 7 taken 0 2 ", "dead-1 poison message dead 0 0", "app mail-2 7 1"},
		"register&name=config":      {"Version 30", "Updated by app adm-1 7", "{ &#34;limit&#34;: 20, &#34;hosts&#34;: ["},
		"counter&name=builds":       {"Count 42", "Version 31", "Updated by app ci-1 7"},
		"latch&name=ready":          {"State closed", "Counted down 2 of 5", "Updated by app web-4 7", "counted down 3 more times"},
		"barrier&name=frozen":       {"State set", "Set by app adm-2 7"},
		"double-barrier&name=phase": {"Round 7 Still in this round 1 of 2", "Waiting for the next round 1", "1 inside app etl-1 7", "2 waiting app etl-2 7"},
		"once&name=pay":             {"Running 1 Waiting 0 Results 1", "1 worker order/2 app pay-2 7", "order/1"},
	} {
		response, page := get(t, url+"/object?backend=etcd&kind="+object)
		require.Equal(t, http.StatusOK, response.code)
		for _, want := range wants {
			require.Contains(t, textOf(page), want, object)
		}
		kind, _, _ := strings.Cut(object, "&")
		require.Contains(t, page, `<bdi class="tag">`+kind+`</bdi>`)
		require.NotContains(t, page, "what is to be done", "the values of items are not shown")
		require.NotContains(t, page, "the result")
	}
	_, old := get(t, url+"/lock?backend=etcd&name=main")
	require.Contains(t, textOf(old), "State has leader", "the legacy /lock route still works")
}

func TestPageOfAbsentObject(t *testing.T) {
	t.Parallel()
	url, _ := startWithAllKinds(t)
	for _, kind := range recipes.Kinds() {
		_, page := get(t, url+"/object?backend=etcd&name=none&kind="+string(kind))
		require.Regexp(t, "This console has not seen any "+string(kind)+" with this name.", page, kind)
		_, page = get(t, url+"/object?backend=etcd&name=job&kind="+string(kind))
		require.Equal(t, kind.Family() == recipes.KindLock, strings.Contains(page, "app-1"), "each family of kinds has its own namespace")
	}
	response, _ := get(t, url+"/object?backend=etcd&name=job&kind="+strings.Repeat("x", live.MaxKind+1))
	require.Equal(t, http.StatusNotFound, response.code)
}

// TestStreamUpdatesQueuesAndKindCounts checks the updates to rows, to the kind links and to a queue's page.
func TestStreamUpdatesQueuesAndKindCounts(t *testing.T) {
	t.Parallel()
	url, s := startWithAllKinds(t)
	list := subscribe(t, url, "view=list")
	queue := subscribe(t, url, "view=object&backend=etcd&kind=queue&name=mail")
	list.next()
	queue.next()
	waitForTabs := func(text string) {
		queue.readUntil(func() bool { return strings.Contains(textOf(queue.parts["item-tabs"]), text) })
	}
	waitForTabs("Ready 1 Delayed 1 Taken 1 Dead 1")

	claim := putMember(driver.SpaceClaim, "mail"+driver.PartSeparator+"ready-1", "c2", 50, recipes.KindQueue, "", appOn("mail-2"))
	s.emit(t, claim)
	waitForTabs("Ready 0 Delayed 1 Taken 2 Dead 1")
	list.readUntil(func() bool { return strings.Contains(list.rows["etcd/queue/mail"], "1 delayed, 2 taken, 1 dead") })
	s.emit(t, deletionOf(putItem("ready-1", 20, "", appOn("")))) // acknowledged
	waitForTabs("Ready 0 Delayed 1 Taken 1 Dead 1")

	s.emit(t, putPause(51, appOn("adm-3")))
	queue.waitForText("Resumes manually Paused by app adm-3")
	require.Contains(t, textOf(queue.parts["object"]), "Reason &lt;new&gt; server Workers that ignore the pause because their version does not support it app mail-1")
	list.readUntil(func() bool { return strings.Contains(list.rows["etcd/queue/mail"], "paused") })
	s.emit(t, deletionOf(putPause(51, appOn(""))))
	queue.readUntil(func() bool { return !strings.Contains(textOf(queue.parts["object"]), "Resumes") })

	s.emit(t, deletionOf(putValue(driver.SpaceBarrier, "frozen", 33, "{}", appOn(""))))
	list.readUntil(func() bool { return list.rows["etcd/barrier/frozen"] == "" })
	all, _ := kindLinks(list.parts["kinds"])
	require.NotContains(t, all, "barrier 1")
	require.Contains(t, all, " 12")
	s.emit(t, putValue(driver.SpaceBarrier, "frozen", 60, "{}", appOn("adm-9")))
	list.readUntil(func() bool { return strings.Contains(list.rows["etcd/barrier/frozen"], "adm-9") })
}

// TestStreamSendsMetadataChanges changes the metadata of entries without adding or removing any.
func TestStreamSendsMetadataChanges(t *testing.T) {
	t.Parallel()
	url, s := startWithAllKinds(t)
	leader := subscribe(t, url, "view=object&backend=etcd&kind=election&name=main")
	leader.next()
	s.emit(t, putMember(driver.SpaceLock, "main", "e1", 11, recipes.KindElection,
		`"published":{"priority":3,"lead":{"term":"11264","value":"moved","since":"2026-03-01T12:00:00Z"}}`, appOn("ctl-1")))
	leader.waitForText("Value moved")
	index := subscribe(t, url, "view=object&backend=etcd&kind=lock&name=index")
	index.next()
	s.emit(t, putMember(driver.SpaceLock, "index", "r1", 70, recipes.KindRWMutex, "", appOn("web-1")))
	index.readUntil(func() bool { return strings.Contains(index.parts["object"], "holder") })
	require.NotContains(t, index.parts["object"], ">shared<")
	fresh := subscribe(t, url, "view=object&backend=etcd&kind=lock&name=fresh")
	fresh.next()
	require.Contains(t, textOf(fresh.parts["title"]), "fresh lock")
	s.emit(t, putMember(driver.SpaceLock, "fresh", "c1", 80, recipes.KindElection, "", appOn("ctl-1")))
	fresh.readUntil(func() bool { return textOf(fresh.parts["title"]) == "fresh election" })
	require.Contains(t, fresh.parts["title"], "#kind-election")
	s.emit(t, putMember(driver.SpaceLock, "index", "r1", 70, recipes.KindRWMutex, `"mode":"shared"`, appOn("web-1")))
	index.readUntil(func() bool { return strings.Contains(index.parts["object"], ">shared<") })
}

// TestDelayedItemBecomesReady checks that a delayed item is shown as ready when it is due, although the store sends no
// event.
func TestDelayedItemBecomesReady(t *testing.T) {
	t.Parallel()
	soon := time.Now().Add(2 * time.Second).Format(time.RFC3339Nano)
	_, url, _ := startSynced(t, nil, putItem("1", 5, `,"due":"`+soon+`"`, appOn("a")))
	f := subscribe(t, url, "view=list")
	f.next()
	require.Contains(t, f.rows["etcd/queue/mail"], "1 delayed")
	f.readUntil(func() bool { return strings.Contains(f.rows["etcd/queue/mail"], "1 ready") })
}

func TestAllKindsEscapeUntrustedText(t *testing.T) {
	t.Parallel()
	const evil = "\x1b[31m\u202e<img src=x onerror=alert(1)>\u200b"
	s := newFakeStore("etcd")
	c, url := startConsole(t, nil, s)
	quoted := must(json.Marshal(evil))
	hostile := func(host string) recipes.Owner {
		return recipes.Owner{Program: evil, Host: evil + host, User: evil, Label: evil}
	}
	s.emit(t, event(driver.Reset))
	s.emit(t, allKinds(hostile)...)
	s.emit(t,
		putMember(driver.SpaceLock, "x", "k1", 90, recipes.Kind("k"), "", appOn("a")),
		putRaw(driver.SpaceLock, "kind", "k2", 91, fmt.Sprintf(`{"kind":%s}`, quoted)),
		putValue(driver.SpaceRegister, "evil", 92, fmt.Sprintf(`{"a":%s}`, quoted), hostile("")),
		putItem(evil, 93, fmt.Sprintf(`,"dead":%s`, quoted), hostile("")),
		putMember(driver.SpaceOnce, "pay"+driver.PartSeparator+evil, "o2", 94, recipes.KindOnce, "", hostile("")),
		putMember(driver.SpaceGroup, "web", "g3", 95, recipes.KindGroup, fmt.Sprintf(`"published":%s`, quoted), hostile("")),
		putValue(driver.SpaceResult, "pay", 96, fmt.Sprintf(`[{"key":%s}]`, quoted), hostile("")),
		event(driver.Synced))
	awaitLive(t, c)
	pages := []string{"/locks", "/locks?kind=lock"}
	_, list := get(t, url+"/locks")
	for _, m := range regexp.MustCompile(`href="(/object\?[^"]*)"`).FindAllStringSubmatch(list, -1) {
		pages = append(pages, strings.ReplaceAll(m[1], "&amp;", "&"))
	}
	require.Greater(t, len(pages), 14)
	for _, path := range pages {
		response, page := get(t, url+path)
		require.Equal(t, http.StatusOK, response.code, path)
		for _, bad := range []string{"<img", "\x1b", "\u202e", "\u200b"} {
			require.NotContains(t, page, bad, path)
		}
	}
}

func TestObjectsAPIReturnsAllKinds(t *testing.T) {
	t.Parallel()
	url, _ := startWithAllKinds(t)
	s := getJSON[Snapshot](t, url+"/api/objects", nil)
	require.Nil(t, s.Locks)
	require.Len(t, *s.Objects, 13)
	byName := map[string]ObjectStatus{}
	for _, o := range *s.Objects {
		byName[o.Name] = o
	}
	require.Equal(t, "queue", byName["mail"].Kind)
	require.Equal(t, map[recipes.ItemState]int{"ready": 1, "delayed": 1, "taken": 1, "dead": 1}, byName["mail"].Tally)
	require.Equal(t, "taken-1", byName["mail"].Queue[0].Part)
	require.Equal(t, "closed", byName["ready"].Word)
	require.Equal(t, 3, *byName["ready"].Left)
	require.JSONEq(t, `{"limit":20,"hosts":["a","b"]}`, string(byName["config"].Value))
	require.Equal(t, `led by app@ctl-1:7, "10.0.0.1:80"`, byName["main"].Summary)
	_, body := get(t, url+"/api/objects")
	require.NotContains(t, body, "what is to be done")

	require.Len(t, *getJSON[Snapshot](t, url+"/api/objects?kind=group&q=web-3", nil).Objects, 1)
	s = getJSON[Snapshot](t, url+"/api/locks", nil)
	require.Nil(t, s.Objects)
	require.Len(t, *s.Locks, 4)
}
