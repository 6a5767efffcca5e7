package zk

import (
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testcert"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
)

func testDigest(t *testing.T, s *zkserver.Server) {
	root := rootFor(t)
	file := filepath.Join(t.TempDir(), "password")
	require.NoError(t, os.WriteFile(file, []byte("secret\n"), 0o600))
	owner := dial(t, urlFor(s, root)+"?user=owner&password-file="+file, nil)
	hold := lock(t, owner, "private")

	admin := connect(t, s.Addrs(), 20*time.Second)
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
		"nobody":         nil,
	} {
		_, err := Dial(within(t), urlFor(s, root), opts)
		require.ErrorIs(t, err, recipes.ErrDenied, name)
		require.NotContains(t, err.Error(), "guess")
	}
	same := dial(t, strings.Replace(urlFor(s, root), "://", "://owner:secret@", 1), nil)
	m, err := same.Mutex("private", nil)
	require.NoError(t, err)
	_, err = m.TryLock(within(t))
	require.ErrorIs(t, err, recipes.ErrHeld)
	require.NoError(t, hold.Unlock(within(t)))
}

func testACL(t *testing.T, s *zkserver.Server) {
	root := rootFor(t)
	acl := append(gozk.DigestACL(gozk.PermAll, "owner", "secret"), gozk.WorldACL(gozk.PermRead)...)
	owner := dial(t, urlFor(s, root), &Options{User: "owner", Password: "secret", ACL: acl})
	hold := lock(t, owner, "shown")

	reader := dial(t, urlFor(s, root), nil)
	locks, err := reader.Objects(within(t), recipes.Filter{})
	require.NoError(t, err)
	require.Len(t, locks, 1)
	require.Equal(t, owner.Owner(), locks[0].Holders()[0].Owner)
	m, err := reader.Mutex("shown", nil)
	require.NoError(t, err)
	_, err = m.Lock(within(t))
	require.ErrorIs(t, err, recipes.ErrDenied)
	m, err = reader.Mutex("new", nil)
	require.NoError(t, err)
	_, err = m.Lock(within(t))
	require.ErrorIs(t, err, recipes.ErrDenied, "nor may it make a queue")
	require.NoError(t, hold.Unlock(within(t)))
}

// testReadOnlyRoot has nobody create next to the root, as where an administrator
// made it for the application.
func testReadOnlyRoot(t *testing.T, s *zkserver.Server) {
	parent := rootFor(t)
	admin := connect(t, s.Addrs(), 20*time.Second)
	_, err := admin.Create(parent, nil, gozk.FlagPersistent, gozk.WorldACL(gozk.PermRead|gozk.PermAdmin))
	require.NoError(t, err)
	c := dial(t, urlFor(s, parent+"/app"), nil)
	m, err := c.Mutex("any", nil)
	require.NoError(t, err)
	_, err = m.Lock(within(t))
	require.ErrorIs(t, err, recipes.ErrDenied)

	_, err = admin.SetACL(parent, gozk.WorldACL(gozk.PermAll), -1)
	require.NoError(t, err)
	_, err = admin.Create(parent+"/app", nil, gozk.FlagPersistent, gozk.WorldACL(gozk.PermAll))
	require.NoError(t, err)
	_, err = admin.SetACL(parent, gozk.WorldACL(gozk.PermRead|gozk.PermAdmin), -1)
	require.NoError(t, err)
	require.NoError(t, lock(t, c, "any").Unlock(within(t)))
}

// testForeignLocks lists and watches a root where one lock is another's, and so is the
// node that all groups are below.
func testForeignLocks(t *testing.T, s *zkserver.Server) {
	root := rootFor(t)
	admin := connect(t, s.Addrs(), 20*time.Second)
	for _, path := range []string{root, root + "/lock"} {
		_, err := admin.Create(path, nil, gozk.FlagPersistent, gozk.WorldACL(gozk.PermAll))
		require.NoError(t, err)
	}
	other := dial(t, urlFor(s, root), &Options{User: "other", Password: "secret"})
	theirs := lock(t, other, "theirs")
	group, err := other.Group("theirs")
	require.NoError(t, err)
	member, err := group.Join(within(t), nil)
	require.NoError(t, err)
	c := dial(t, urlFor(s, root), nil)
	ours := lock(t, c, "ours")

	locks, err := c.Objects(within(t), recipes.Filter{})
	require.NoError(t, err)
	require.Len(t, locks, 1)
	require.Equal(t, "ours", locks[0].Name)
	_, err = c.Objects(within(t), recipes.Filter{Kinds: []recipes.Kind{recipes.KindGroup}})
	require.ErrorIs(t, err, recipes.ErrDenied)
	_, err = c.Inspect(within(t), "theirs")
	require.ErrorIs(t, err, recipes.ErrDenied)
	for change, err := range c.Watch(within(t), recipes.Filter{}) {
		require.NoError(t, err)
		if change.Kind == recipes.WatchSynced {
			break
		}
		require.Equal(t, "ours", change.Object.Name)
	}
	require.NoError(t, ours.Unlock(within(t)))
	require.NoError(t, theirs.Unlock(within(t)))
	require.NoError(t, member.Leave(within(t)))
}

// TestTLS runs a server that proves who it is and asks its clients to.
func TestTLS(t *testing.T) {
	t.Parallel()
	authority := testcert.NewAuthority(t, "authority")
	ca := authority.File
	cert, key := authority.Client(t)
	var store []byte // the server wants both in one file
	serverCert, serverKey := authority.Server(t)
	for _, file := range []string{serverKey, serverCert} {
		data, err := os.ReadFile(file)
		require.NoError(t, err)
		store = append(store, data...)
	}
	storeFile := filepath.Join(t.TempDir(), "server.pem")
	require.NoError(t, os.WriteFile(storeFile, store, 0o600))
	secure := zkserver.FreePort(t)
	zkserver.Start(t, 1,
		"serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory",
		"secureClientPort="+itoa(secure), "secureClientPortAddress=127.0.0.1",
		"ssl.keyStore.location="+storeFile, "ssl.keyStore.type=PEM",
		"ssl.trustStore.location="+ca, "ssl.trustStore.type=PEM")
	url := "zk://127.0.0.1:" + itoa(secure) + "/tls?"
	identity := "&cert=" + cert + "&key=" + key
	eventually(t, "the server listens there", func() bool { // it opens the other port first
		conn, err := net.Dial("tcp", "127.0.0.1:"+itoa(secure))
		return err == nil && conn.Close() == nil
	})

	c := dial(t, url+"cacert="+ca+identity, nil)
	hold := lock(t, c, "job")
	shows(t, c, 1)
	require.NoError(t, hold.Unlock(within(t)))

	for problem, parameters := range map[string]string{
		"unknown authority": "tls=true" + identity,
		"another.example":   "server-name=another.example&cacert=" + ca + identity,
		"certificate":       "cacert=" + ca, // none of our own
	} {
		_, err := Dial(within(t), url+parameters, patient(nil))
		require.ErrorIs(t, err, recipes.ErrUnavailable)
		require.ErrorContains(t, err, problem)
	}
}

// testClosedTop has an administrator close "/" to readers. Servers from 3.8.4 on then refuse
// to say whether it exists.
func testClosedTop(t *testing.T, s *zkserver.Server) {
	admin := connect(t, s.Addrs(), 20*time.Second)
	_, err := admin.SetACL("/", gozk.WorldACL(gozk.PermAll&^gozk.PermRead), -1)
	require.NoError(t, err)
	front := newerServer(t, s.Addrs()[0], "/")
	strict := connect(t, []string{front}, 20*time.Second)
	_, _, err = strict.Exists("/")
	require.ErrorIs(t, err, gozk.ErrNoAuth)

	c := dial(t, "zk://"+front+rootFor(t), nil)
	require.NoError(t, lock(t, c, "job").Unlock(within(t)))
}

// newerServer has a server check the right to read when it is asked whether the node exists: it is
// asked for its data instead, by a request of the same form.
func newerServer(t *testing.T, server, node string) (address string) {
	exists := append(binary.BigEndian.AppendUint32([]byte("\x00\x00\x00\x03"), uint32(len(node))), node...)
	return inFront(t, server, func(request []byte) {
		if bytes.HasPrefix(request[min(4, len(request)):], exists) {
			request[7] = 4
		}
	})
}

// inFront has requests changed before the server gets them.
func inFront(t *testing.T, server string, change func(request []byte)) (address string) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	var conns sync.WaitGroup
	t.Cleanup(func() {
		require.NoError(t, listener.Close())
		conns.Wait()
	})
	forward := func(client net.Conn) {
		defer client.Close()
		behind, err := net.Dial("tcp", server)
		if err != nil {
			t.Error(err)
			return
		}
		conns.Go(func() {
			defer client.Close()
			_, _ = io.Copy(client, behind) // ends with the connection
		})
		defer behind.Close()
		for size := make([]byte, 4); ; {
			if _, err := io.ReadFull(client, size); err != nil {
				return
			}
			request := make([]byte, binary.BigEndian.Uint32(size))
			if _, err := io.ReadFull(client, request); err != nil {
				return
			}
			change(request)
			if _, err := behind.Write(packet(request)); err != nil {
				return
			}
		}
	}
	conns.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			conns.Go(func() { forward(client) })
		}
	})
	return listener.Addr().String()
}
