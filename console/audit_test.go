package console

import (
	"context"
	"iter"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

// A fakeAuditClient is a client whose audit entries come from the test.
type fakeAuditClient struct {
	Watcher
	acts chan []recipes.Act
}

func (c fakeAuditClient) WatchActs(ctx context.Context) iter.Seq2[[]recipes.Act, error] {
	return func(yield func([]recipes.Act, error) bool) {
		for {
			select {
			case acts := <-c.acts:
				if !yield(acts, nil) {
					return
				}
			case <-ctx.Done():
				return
			}
		}
	}
}

// TestObjectPageShowsAuditEntries requests the release of a lock and breaks it while its page is open.
func TestObjectPageShowsAuditEntries(t *testing.T) {
	t.Parallel()
	s, auditLog := newFakeStore("etcd"), make(chan []recipes.Act)
	c := must(New([]Backend{{Name: "etcd", Client: fakeAuditClient{newWatchClient(t, s), auditLog}}}, nil))
	c.stream.Timing.Frame = time.Millisecond
	url := serve(t, c)
	s.load(t, putEntry("deploy", "1", 5, recipes.Owner{Program: "deploy.sh", Host: "build-2", Label: "release 4.2"}))
	awaitLive(t, c)
	f := subscribe(t, url, "view=object&backend=etcd&kind=mutex&name=deploy")
	f.next()
	require.Regexp(t, `^Held for .* by deploy.sh on build-2 \(release 4.2\)\. There are no waiters\.$`, summaryOf(f.parts["object"]))

	ann, at := recipes.Owner{Program: "lockctl", Host: "ops", User: "ann"}, time.Now()
	ask := recipes.Act{Do: recipes.ActAsk, Kind: recipes.KindLock, Name: "deploy", Part: "1", Reason: "an <urgent> fix", By: ann, At: at}
	earlier := ask
	earlier.Part, earlier.Reason = "0", "of another holder"
	limit := recipes.Act{Do: recipes.ActLimit, Kind: recipes.KindSemaphore, Name: "pool", Before: "5", After: "8", By: ann, At: at}
	auditLog <- []recipes.Act{ask, earlier, limit}
	f.readUntil(func() bool { return strings.Contains(f.parts["object"], "&lt;urgent&gt;") })
	require.Contains(t, textOf(f.parts["object"]), "ann requested release on")
	require.NotContains(t, f.parts["object"], "of another holder")

	broke := ask
	broke.Do, broke.Reason, broke.Before = recipes.ActBreak, "it hung", "holder deploy.sh@build-2"
	auditLog <- []recipes.Act{broke, ask, earlier, limit}
	f.readUntil(func() bool { return strings.Contains(f.parts["object"], "it hung") })
	s.emit(t, deleteEntry("deploy", "1"))
	f.readUntil(func() bool { return strings.Contains(f.parts["object"], "This lock is not held") })
	require.Contains(t, textOf(f.parts["object"]), "ann broke the lock on", "the break is still shown after the hold ends")
	require.NotContains(t, f.parts["object"], "urgent", "the release request ends with the hold")

	_, page := get(t, url+"/object?backend=etcd&kind=semaphore&name=pool")
	require.Contains(t, textOf(page), "ann changed the limit ( 5 → 8 ) on", "an absent object still has audit entries")
}

// TestOwnerLinkMustBeWebURL checks that an owner's link is clickable only if it is a web URL.
func TestOwnerLinkMustBeWebURL(t *testing.T) {
	t.Parallel()
	_, url, _ := startSynced(t, nil,
		putEntry("good", "1", 5, recipes.Owner{Program: "deploy.sh", Link: "https://ci.example.com/jobs/7"}),
		putEntry("bad", "2", 6, recipes.Owner{Program: "deploy.sh", Link: "javascript:alert(1)"}))
	_, page := get(t, url+"/lock?backend=etcd&name=good")
	require.Contains(t, page, `<a class="who" href="https://ci.example.com/jobs/7" rel="noreferrer noopener"`)
	require.Contains(t, page, `>ci.example.com</a>`)
	_, page = get(t, url+"/lock?backend=etcd&name=bad")
	require.NotContains(t, page, `href="javascript`)
	require.Contains(t, page, `>javascript:alert(1)</bdi>`)
}
