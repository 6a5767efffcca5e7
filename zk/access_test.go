package zk

import (
	"bytes"
	"encoding/binary"
	"os"
	"path/filepath"
	"strings"
	"testing"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testcert"
	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/testing/tlsfront"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
)

func testDigestAuthRestrictsAccess(t *testing.T, s *zkserver.Server) {
	root := rootFor(t)
	file := filepath.Join(t.TempDir(), "password")
	require.NoError(t, os.WriteFile(file, []byte("secret\n"), 0o600))
	owner := dial(t, urlFor(s, root)+"?user=owner&password-file="+file, nil)
	hold := lock(t, owner, "private")

	admin := connectTo(t, s)
	want := gozk.DigestACL(gozk.PermAll, "owner", "secret")
	require.NoError(t, admin.AddAuth("digest", []byte("owner:secret")))
	for _, path := range []string{root, root + "/lock", root + "/lock/private"} {
		acl, _, err := admin.GetACL(path)
		require.NoError(t, err)
		require.Equal(t, want, acl, path)
	}
	children, _, err := admin.Children(root + "/lock/private")
	require.NoError(t, err)
	require.Len(t, children, 1)
	acl, _, err := admin.GetACL(root + "/lock/private/" + children[0])
	require.NoError(t, err)
	require.Equal(t, want, acl)

	for name, opts := range map[string]*Options{
		"another user":   {User: "other", Password: "secret"},
		"wrong password": {User: "owner", Password: "guess"},
		"anonymous":      nil,
	} {
		_, err := Dial(testCtx(t), urlFor(s, root), opts)
		require.ErrorIs(t, err, recipes.ErrDenied, name)
		require.NotContains(t, err.Error(), "guess")
	}
	same := dial(t, strings.Replace(urlFor(s, root), "://", "://owner:secret@", 1), nil)
	_, err = mutexOf(t, same, "private").TryLock(testCtx(t))
	require.ErrorIs(t, err, recipes.ErrHeld)
	require.NoError(t, hold.Unlock(testCtx(t)))
}

func testReadOnlyACLDeniesLock(t *testing.T, s *zkserver.Server) {
	root := rootFor(t)
	acl := append(gozk.DigestACL(gozk.PermAll, "owner", "secret"), gozk.WorldACL(gozk.PermRead)...)
	owner := dial(t, urlFor(s, root), &Options{User: "owner", Password: "secret", ACL: acl})
	hold := lock(t, owner, "shown")

	reader := dial(t, urlFor(s, root), nil)
	locks, err := reader.Objects(testCtx(t), recipes.Filter{})
	require.NoError(t, err)
	require.Len(t, locks, 1)
	require.Equal(t, owner.Owner(), locks[0].Holders()[0].Owner)
	_, err = mutexOf(t, reader, "shown").Lock(testCtx(t))
	require.ErrorIs(t, err, recipes.ErrDenied)
	_, err = mutexOf(t, reader, "new").Lock(testCtx(t))
	require.ErrorIs(t, err, recipes.ErrDenied, "creating a queue must be denied too")
	require.NoError(t, hold.Unlock(testCtx(t)))
}

// testLockUnderReadOnlyParent uses a root that only an administrator can create.
func testLockUnderReadOnlyParent(t *testing.T, s *zkserver.Server) {
	parent := rootFor(t)
	admin := connectTo(t, s)
	create(t, admin, parent, nil, gozk.FlagPersistent, gozk.WorldACL(gozk.PermRead|gozk.PermAdmin))
	c := dial(t, urlFor(s, parent+"/app"), nil)
	_, err := mutexOf(t, c, "any").Lock(testCtx(t))
	require.ErrorIs(t, err, recipes.ErrDenied)

	_, err = admin.SetACL(parent, gozk.WorldACL(gozk.PermAll), -1)
	require.NoError(t, err)
	create(t, admin, parent+"/app", nil, gozk.FlagPersistent, gozk.WorldACL(gozk.PermAll))
	_, err = admin.SetACL(parent, gozk.WorldACL(gozk.PermRead|gozk.PermAdmin), -1)
	require.NoError(t, err)
	require.NoError(t, lock(t, c, "any").Unlock(testCtx(t)))
}

// testUnreadableObjectsAreDenied lists and watches a root in which another user owns a foreign node, and then one lock and the group space.
func testUnreadableObjectsAreDenied(t *testing.T, s *zkserver.Server) {
	root := rootFor(t)
	createAll(t, connectTo(t, s), nil, root+"/lock")
	_, err := connectTo(t, s).Create(root+"/another-program", nil, 0, gozk.DigestACL(gozk.PermAll, "other", "secret"))
	require.NoError(t, err)
	other := dial(t, urlFor(s, root)+"?acl=auth::cdrwa", &Options{User: "other", Password: "secret"})
	c := dial(t, urlFor(s, root), nil)
	ours := lock(t, c, "ours")

	requireListing := func(filter recipes.Filter, want error) {
		t.Helper()
		_, err := c.Objects(testCtx(t), filter)
		require.ErrorIs(t, err, want)
		for change, err := range c.Watch(testCtx(t), filter) {
			if err != nil || change.Kind == recipes.WatchSynced {
				require.ErrorIs(t, err, want)
				return
			}
		}
		require.Fail(t, "the watch never synced")
	}
	requireListing(recipes.Filter{}, nil)
	theirs := lock(t, other, "theirs")
	requireListing(recipes.Filter{}, recipes.ErrDenied)
	requireListing(recipes.Filter{Prefix: "our"}, nil)
	group, err := other.Group("theirs")
	require.NoError(t, err)
	member, err := group.Join(testCtx(t), nil)
	require.NoError(t, err)
	requireListing(recipes.Filter{Prefix: "our"}, recipes.ErrDenied)
	requireListing(recipes.Filter{Prefix: "our", Kinds: []recipes.Kind{recipes.KindLock}}, nil)
	require.NoError(t, ours.Unlock(testCtx(t)))
	require.NoError(t, theirs.Unlock(testCtx(t)))
	require.NoError(t, member.Leave(testCtx(t)))
}

// testUnreadableItemsAreDenied checks that a queue with another user's items never seems to be empty.
func testUnreadableItemsAreDenied(t *testing.T, s *zkserver.Server) {
	root := rootFor(t)
	createAll(t, connectTo(t, s), nil, root+"/item")
	producer, err := recipes.NewQueue[int](dial(t, urlFor(s, root)+"?acl=auth::cdrwa", &Options{User: "other", Password: "secret"}), "theirs", nil)
	require.NoError(t, err)
	worker, err := recipes.NewQueue[int](dial(t, urlFor(s, root), nil), "theirs", nil)
	require.NoError(t, err)
	for _, added := range []int{1, maxSessionQueues} { // the second listing uses a side connection
		for i := range added {
			_, err = producer.Put(testCtx(t), i, nil)
			require.NoError(t, err)
		}
		_, err = worker.Len(testCtx(t))
		require.ErrorIs(t, err, recipes.ErrDenied)
		_, err = worker.TakeRemaining(testCtx(t))
		require.ErrorIs(t, err, recipes.ErrDenied)
	}
}

func TestMutualTLS(t *testing.T) {
	t.Parallel()
	authority := testcert.NewAuthority(t, "authority")
	ca := authority.File
	cert, key := authority.Client(t)
	serverCert, serverKey := authority.Server(t)
	url := "zk://" + startTLSServer(t, testserver.TLS{Cert: serverCert, Key: serverKey, ClientCA: ca}) + "/tls?"
	identity := "&cert=" + cert + "&key=" + key

	c := dial(t, url+"cacert="+ca+identity, nil)
	hold := lock(t, c, "job")
	awaitWatchedEntries(t, c, 1)
	require.NoError(t, hold.Unlock(testCtx(t)))

	for problem, parameters := range map[string]string{
		"unknown authority": "tls=true" + identity,
		"another.example":   "server-name=another.example&cacert=" + ca + identity,
		"certificate":       "cacert=" + ca, // no client certificate
	} {
		_, err := Dial(testCtx(t), url+parameters, withLongTimeouts(nil))
		require.ErrorIs(t, err, recipes.ErrUnavailable)
		require.ErrorContains(t, err, problem)
	}
}

// testLockWithUnreadableSlash removes read permission from "/". Since ZooKeeper 3.8.4, exists then fails on that node.
func testLockWithUnreadableSlash(t *testing.T, s *zkserver.Server) {
	admin := connectTo(t, s)
	_, err := admin.SetACL("/", gozk.WorldACL(gozk.PermAll&^gozk.PermRead), -1)
	require.NoError(t, err)
	proxy := startStrictACLProxy(t, s.Addrs()[0], "/")
	strict := connect(t, []string{proxy}, quiet.TTL)
	_, _, err = strict.Exists("/")
	require.ErrorIs(t, err, gozk.ErrNoAuth)

	c := dial(t, "zk://"+proxy+rootFor(t), nil)
	require.NoError(t, lock(t, c, "job").Unlock(testCtx(t)))
}

// startStrictACLProxy simulates ZooKeeper 3.8.4, where exists requires read permission. It rewrites each exists request
// for node to getData, which has the same format.
func startStrictACLProxy(t *testing.T, server, node string) (address string) {
	exists := append(binary.BigEndian.AppendUint32([]byte("\x00\x00\x00\x03"), uint32(len(node))), node...)
	return startRewriteProxy(t, server, func(request []byte) {
		if bytes.HasPrefix(request[min(4, len(request)):], exists) {
			request[7] = 4
		}
	})
}

// testHoldSurvivesCertificateRotation replaces all certificate files while a lock is held.
func testHoldSurvivesCertificateRotation(t *testing.T, s *zkserver.Server) {
	tier.RealTime(t)
	front := tlsfront.Start(t, s.Addrs()[0])
	c := dial(t, "zk://"+front.Addr()+rootFor(t)+"?ttl=8s&cacert="+front.CA+"&cert="+front.Cert+"&key="+front.Key, nil)
	front.RequireSurvivesRotation(t, lock(t, c, "job"))
	front.RequireLostWithStaleCert(t, lock(t, c, "job"))
	front.Rotate(t) // so that Close can connect and end the session
}

func testCredentialsNeedAPrivateRoot(t *testing.T, s *zkserver.Server) {
	root, admin := rootFor(t), connectTo(t, s)
	createAll(t, admin, nil, root)
	ann := &Options{User: "ann", Password: "secret"}
	_, err := Dial(testCtx(t), urlFor(s, root), ann)
	require.ErrorIs(t, err, recipes.ErrInvalid)
	require.ErrorContains(t, err, "setAcl -R "+root)
	dial(t, urlFor(s, root)+"?acl="+openACL, ann)

	_, err = admin.SetACL(root, append(gozk.DigestACL(gozk.PermAll, "ann", "secret"), gozk.WorldACL(gozk.PermRead)...), -1)
	require.NoError(t, err)
	require.NoError(t, lock(t, dial(t, urlFor(s, root), ann), "job").Unlock(testCtx(t)))
}

func TestPasswordNeedsAUser(t *testing.T) {
	t.Setenv("LOCKCTL_PASSWORD", "secret")
	_, _, err := resolveURL("zk://127.0.0.1/locks", nil)
	require.ErrorIs(t, err, recipes.ErrInvalid)
	require.ErrorContains(t, err, "has no user for LOCKCTL_PASSWORD")
	for _, url := range []string{"zk://ann@127.0.0.1/locks", "zk://127.0.0.1/locks?acl=" + openACL, "zk://ann@db.invalid/locks?tls=false", "zk://ann@db.invalid/locks?sasl=digest-md5"} {
		_, _, err = resolveURL(url, nil)
		require.NoError(t, err, url)
	}
}
