package cli

import (
	"context"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes"
)

// secretPlaces lists where each secret belongs, apart from the output of commands, which their steps list. The secret "x" is
// the text "secret-x". It must appear in all of its places, and nowhere else.
//
//	store/SPACE  any revision of a key or value in that space of etcd
//	file/NAME    a file that lockctl has written
//	authorized   a response or live update for an API token with see-values
//	trusted      a notification for a webhook with show-errors
//	target       the URL that a request was sent to
//
// No secret belongs in the places anonymous, metrics and webhook.
var secretPlaces = map[string]string{
	// Credentials. The steps that use them succeed.
	"envpassword": "", "filepassword": "", "contextpassword": "", "urlpassword": "", "actpassword": "", "gopassword": "",
	"apitoken": "", "contexttoken": "", "resigntoken": "", "signingkey": "", "signingfile": "",
	"hookenv": "target", "hookfile": "target", "hookdown": "target", "healthurl": "target",
	// Credentials that are refused.
	"wrongpassword": "", "flagpassword": "", "wrongtoken": "", "hookflag": "", "recordpassword": "",

	// What commands receive and print.
	"argument": "", "environment": "", "cronargument": "", "cronvariable": "", "stdout": "", "stderr": "", "jobstdout": "", "itemstdout": "",
	"jobstderr":    "store/job authorized",
	"itemstderr":   "store/item authorized trusted",
	"healthoutput": "store/lock authorized file/history.db",

	// What users ask lockctl to store.
	"register": "store/register authorized", "replaced": "store/register", "removed": "store/register authorized",
	"payload": "store/item authorized", "finished": "store/item",
	"leader": "store/lock authorized", "member": "store/group authorized", "published": "store/lock authorized",
	"ratekey": "store/rate store/refused authorized", "apiratekey": "store/rate authorized",
	"goerror": "store/job authorized trusted file/history.db", "result": "store/~record",
}

// TestSecretsStayWhereTheyBelong plants a distinct secret in every place where a user can put one, runs every command and a
// default console, and compares where each secret turns up with secretPlaces.
func TestSecretsStayWhereTheyBelong(t *testing.T) {
	t.Parallel()
	requireEveryCommand(t, slices.Concat(consoleSteps, plantingSteps, readingSteps, removingSteps))
	s := newSecretsRun(t)
	s.runSteps(consoleSteps)
	s.followConsoles()
	s.plantFromGo()
	s.runSteps(plantingSteps)
	s.plantOverHTTP()
	s.awaitNotifications("nightly", "go-job", "emails")
	s.awaitAuthorized("/api/objects", "leader", "member", "jobstderr", "apiratekey")
	s.awaitAuthorized("/api/history?kind=election", "healthoutput")
	s.awaitAuthorized("/api/history?name=go-job", "goerror")
	s.runSteps(readingSteps)
	s.crawlConsoles()
	s.runSteps(removingSteps)
	s.crawlConsoles()
	s.stopSteps()
	s.scanStore()
	s.scanFiles()

	s.mu.Lock()
	defer s.mu.Unlock()
	for secret, places := range secretPlaces {
		for _, place := range strings.Fields(places) {
			assert.Contains(t, slices.Collect(maps.Keys(s.found[secret])), place, "secret-%s is missing where it belongs", secret)
		}
		for place, context := range s.found[secret] {
			assert.Contains(t, strings.Fields(places), place, "secret-%s has leaked: %q", secret, context)
		}
	}
}

// A secretsRun is the state of TestSecretsStayWhereTheyBelong.
type secretsRun struct {
	t       *testing.T
	etcd    *etcdtest.Server
	root    *clientv3.Client
	dir     string            // the working, home and temporary directory of all commands
	vars    map[string]string // their environment
	running []*runningStep
	streams sync.WaitGroup

	mu       sync.Mutex
	found    map[string]map[string]string // by secret and place, the text around it
	notified map[string]string            // the notifications, by place
}

func newSecretsRun(t *testing.T) *secretsRun {
	s := &secretsRun{t: t, etcd: etcdtest.Start(t), dir: t.TempDir(), found: map[string]map[string]string{}, notified: map[string]string{}}
	admin, ctx := s.etcd.Client(t), t.Context()
	for _, user := range []string{"root", "env", "file", "context", "url", "act", "go"} {
		_, addErr := admin.UserAdd(ctx, user, "secret-"+user+"password")
		_, grantErr := admin.UserGrantRole(ctx, user, "root")
		require.NoError(t, errors.Join(addErr, grantErr))
	}
	_, err := admin.AuthEnable(ctx)
	require.NoError(t, err)
	s.root, err = clientv3.New(clientv3.Config{Endpoints: []string{s.etcd.Addr()}, Username: "root", Password: "secret-rootpassword", Logger: admin.GetLogger()})
	require.NoError(t, err)
	t.Cleanup(func() { s.root.Close() })
	s.prepareSteps(s.startReceiver())
	return s
}

// secretsIn returns the secrets in text, in plain, hexadecimal or base64 form, with the text around each.
func secretsIn(text string) map[string]string {
	found := map[string]string{}
	for name := range secretPlaces {
		secret := "secret-" + name
		forms := []string{secret, hex.EncodeToString([]byte(secret))}
		for skip := range 3 { // the encoding depends on the alignment
			forms = append(forms, base64.StdEncoding.EncodeToString([]byte(secret[skip:skip+(len(secret)-skip)/3*3])))
		}
		for _, form := range forms {
			if i := strings.Index(text, form); i >= 0 {
				found[name] = text[max(0, i-150):min(len(text), i+50)]
			}
		}
	}
	return found
}

// scan records the secrets in a text from the given place. It is safe for concurrent use.
func (s *secretsRun) scan(place, source, text string) {
	found := secretsIn(text)
	s.mu.Lock()
	defer s.mu.Unlock()
	for secret, context := range found {
		if s.found[secret] == nil {
			s.found[secret] = map[string]string{}
		}
		s.found[secret][place] = source + ": " + context
	}
}

// plantFromGo plants the secrets that only the Go packages can store.
func (s *secretsRun) plantFromGo() {
	t, ctx := s.t, s.t.Context()
	client, err := etcd.Dial(ctx, "etcd://go:secret-gopassword@"+s.etcd.Addr()+"/app", &etcd.Options{TTL: quiet.TTL})
	require.NoError(t, err)
	t.Cleanup(func() { client.Close() })

	mutex, err := client.Mutex("publisher", nil)
	require.NoError(t, err)
	hold, err := mutex.Lock(ctx)
	require.NoError(t, err)
	require.NoError(t, hold.Publish(ctx, "secret-published"))

	once, err := recipes.NewOnce[string](client, "charges", nil)
	require.NoError(t, err)
	_, err = once.Do(ctx, "order-1", func(context.Context, *recipes.Hold) (string, error) { return "secret-result", nil })
	require.NoError(t, err)

	failing, err := job.New(client, "go-job", &job.Options{Every: time.Second, MaxAttempts: 1})
	require.NoError(t, err)
	var worker sync.WaitGroup
	worker.Go(func() {
		_ = failing.Run(ctx, func(context.Context, *job.Run) error { return errors.New("GET /?key=secret-goerror: timeout") }) // until the test ends
	})
	t.Cleanup(worker.Wait)
}

// scanStore scans every revision, so that it also finds a secret that was stored only briefly.
func (s *secretsRun) scanStore() {
	ctx, cancel := context.WithCancel(testwait.Context(s.t))
	defer cancel()
	last, err := s.root.Put(ctx, "/end", "")
	require.NoError(s.t, err)
	for response := range s.root.Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(1)) {
		require.NoError(s.t, response.Err())
		for _, e := range response.Events {
			space, _, _ := strings.Cut(strings.TrimPrefix(string(e.Kv.Key), "/app/"), "/")
			s.scan("store/"+space, string(e.Kv.Key), fmt.Sprintf("%s %s", e.Kv.Key, e.Kv.Value))
			if e.Kv.ModRevision == last.Header.Revision {
				return
			}
		}
	}
	s.t.Fatal("the watch ended before the last revision")
}

// scanFiles scans the files that the test has not written itself.
func (s *secretsRun) scanFiles() {
	require.NoError(s.t, filepath.WalkDir(s.dir, func(path string, entry fs.DirEntry, err error) error {
		if _, input := secretInputs[filepath.Base(path)]; err != nil || input || !entry.Type().IsRegular() {
			return err
		}
		data, err := os.ReadFile(path)
		s.scan("file/"+strings.TrimSuffix(entry.Name(), "-wal"), path, strings.ReplaceAll(string(data), "\x00", "")) // etcd preallocates its log
		return err
	}))
}
