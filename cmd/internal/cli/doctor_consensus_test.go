package cli

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/testcert"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/testing/wallclock"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
)

func joinURL(scheme string, addrs ...string) string { return scheme + "://" + strings.Join(addrs, ",") }

func TestDoctorEtcdCluster(t *testing.T) {
	t.Parallel()
	cluster, other := etcdtest.StartCluster(t, 3), etcdtest.Start(t)
	addrs, client := cluster.Addrs(), cluster.Client(t)
	url := joinURL("etcd", addrs...)
	revision := func() int64 {
		resp, err := client.Get(testwait.Context(t), "x")
		require.NoError(t, err)
		return resp.Header.Revision
	}
	before := revision()
	doctor(t, url).passes(checkup.Connection, checkup.MixedClusters, checkup.SingleMember, checkup.UnlistedMembers, checkup.Version,
		checkup.Permissions, checkup.Corruption, checkup.Quota, checkup.ClockSkew, checkup.FailoverTime).exits(cmdutil.ExitOK)
	require.Equal(t, before, revision())
	require.Contains(t, mustOutput(t, url, "backends --cycles 1 -o json"), `"failover":"nothing"`)
	requireSkewFound(t, url)

	doctor(t, url+"?ttl=3s..60s").finds(checkup.FailoverTime, checkup.Warning, "at least 6s")
	doctor(t, joinURL("etcd", addrs[0], addrs[0], addrs[1])).finds(checkup.UnlistedMembers, checkup.Warning, "2 of 3").
		finds(checkup.SingleMember, checkup.Info, "not verified")
	const mistyped = "etcd..example:2379" // the resolver rejects it without a query
	doctor(t, joinURL("etcd", addrs[0], mistyped, addrs[2])).finds(checkup.Connection, checkup.Warning, "cannot reach "+mistyped).
		finds(checkup.SingleMember, checkup.Warning, "only 2 of 3").passes(checkup.MixedClusters).exits(cmdutil.ExitWarning)
	doctor(t, joinURL("etcd", addrs[0], addrs[1], other.Addr())).finds(checkup.MixedClusters, checkup.Critical, other.Addr()).exits(cmdutil.ExitCritical)
	doctor(t, joinURL("etcd", closedAddr(t), closedAddr(t))).finds(checkup.Connection, checkup.Unknown, "refused").exits(cmdutil.ExitUnavailable)

	doctor(t, joinURL("etcd", other.Addr())).finds(checkup.SingleMember, checkup.Warning, "one member").exits(cmdutil.ExitWarning)
	require.Contains(t, mustOutput(t, joinURL("etcd", other.Addr()), "backends --cycles 1 -o json"), `"failover":"no failover (single member)"`)
}

func TestDoctorEtcdIsolatedMember(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	cluster := etcdtest.StartCluster(t, 3)
	cluster.Isolate(cluster.Leader(t))
	url := joinURL("etcd", cluster.Addrs()...)
	awaitFinding(t, url, checkup.SingleMember, checkup.Warning, "only 2 of 3")
	require.NotContains(t, doctor(t, url).output, "lags", "a member without a leader has another problem")
}

func TestDoctorEtcdLaggingMember(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	for name, user := range map[string]string{"anonymous": "", "with a password": "root:secret@"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cluster, ctx := etcdtest.StartCluster(t, 3), testwait.Context(t)
			leader := cluster.Leader(t)
			follower, client := cluster.Members[(slices.Index(cluster.Members, leader)+1)%3], leader.Client(t)
			check := func(_ any, err error) {
				t.Helper()
				require.NoError(t, err)
			}
			write := func() { check(client.Put(ctx, "x", "")) }
			if user != "" {
				check(client.UserAdd(ctx, "root", "secret"))
				check(client.UserGrantRole(ctx, "root", "root"))
				check(client.AuthEnable(ctx))
				url := "etcd://" + user + follower.Addr()
				mustOutput(t, url, "ls") // the follower has enabled authentication
				write = func() { mustOutput(t, "etcd://"+user+leader.Addr(), "set x 1") }
			}
			defer cluster.BlockWrites(t, follower)()
			write()
			d := doctor(t, "etcd://"+user+strings.Join(cluster.Addrs(), ",")).
				finds(checkup.Connection, checkup.Warning, follower.Addr()+" lags behind its cluster").
				finds(checkup.Connection, checkup.Warning, "check the member's disk").
				finds(checkup.SingleMember, checkup.Warning, "needs 2, so one more failure can stop it")
			require.NotContains(t, d.output, "mistyped")
		})
	}
}

func TestDoctorZooKeeperLaggingFollower(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	ensemble := zkserver.StartLaggable(t)
	url, follower := joinURL("zk", ensemble.Addrs()...), (ensemble.Leader(t)+1)%3
	awaitFinding(t, url, checkup.SingleMember, checkup.OK, "all 3")
	ensemble.Lag(follower, 4*time.Second)
	defer ensemble.Lag(follower, 0)
	awaitFinding(t, url, checkup.Connection, checkup.Warning, ensemble.Addrs()[follower]+" lags behind its leader").
		finds(checkup.SingleMember, checkup.Warning, "only 2 of 3").passes(checkup.MixedClusters, checkup.Permissions)
}

func TestDoctorEtcdQuota(t *testing.T) {
	t.Parallel()
	const quota = 4 << 20
	addr := etcdtest.StartInstalled(t, "--quota-backend-bytes", strconv.Itoa(quota)) // an old version reports it only as a metric
	url, client, ctx := joinURL("etcd", addr), etcdtest.Start(t).ClientAt(t, addr), testwait.Context(t)
	doctor(t, url).passes(checkup.Quota, checkup.Corruption).finds(checkup.Quota, checkup.OK, "of 4.0 MiB")
	fillTo := func(size int64) {
		for {
			status, err := client.Status(ctx, addr)
			require.NoError(t, err)
			if status.DbSize >= size {
				return
			}
			// A write copies several neighboring values, so large ones could grow the file past the quota in one step.
			if _, err = client.Put(ctx, "filler", strings.Repeat("x", 16<<10)); err != nil {
				require.ErrorIs(t, err, rpctypes.ErrNoSpace)
				return
			}
			_, err = client.HashKV(ctx, addr, 0) // commits the write, so that the size includes it
			require.NoError(t, err)
		}
	}
	fillTo(quota * 82 / 100)
	doctor(t, url).finds(checkup.Quota, checkup.Warning, "will refuse new locks")
	fillTo(2 * quota)
	testwait.Eventually(t, "the alarm", func() bool { return doctor(t, url).has(checkup.Quota, checkup.Critical, "NOSPACE") })
}

func TestDoctorEtcdCorruption(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	client, ctx := server.Client(t), testwait.Context(t)
	status, err := client.Status(ctx, server.Addr())
	require.NoError(t, err)
	_, err = pb.NewMaintenanceClient(client.ActiveConnection()).Alarm(ctx,
		&pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_CORRUPT, MemberID: status.Header.MemberId})
	require.NoError(t, err)
	doctor(t, joinURL("etcd", server.Addr())).finds(checkup.Corruption, checkup.Critical, "CORRUPT")
}

func TestDoctorEtcdCompaction(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	url, client := joinURL("etcd", server.Addr()), server.Client(t)
	doctor(t, url).finds(checkup.Compaction, checkup.Info, "too early")
	var writers errgroup.Group
	writers.SetLimit(64)
	for range 10_000 {
		writers.Go(func() error {
			_, err := client.Put(t.Context(), "x", "")
			return err
		})
	}
	require.NoError(t, writers.Wait())
	doctor(t, url).finds(checkup.Compaction, checkup.Warning, "auto-compaction-retention")
	_, err := client.Compact(t.Context(), 9_000)
	require.NoError(t, err)
	doctor(t, url).passes(checkup.Compaction)
}

func TestDoctorEtcdPermissions(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	client, ctx := server.Client(t), testwait.Context(t)
	check := func(_ any, err error) {
		t.Helper()
		require.NoError(t, err)
	}
	check(client.UserAdd(ctx, "root", "root"))
	check(client.UserGrantRole(ctx, "root", "root"))
	for user, permission := range map[string]clientv3.PermissionType{
		"writer": clientv3.PermissionType(clientv3.PermReadWrite), "reader": clientv3.PermissionType(clientv3.PermRead),
	} {
		check(client.RoleAdd(ctx, user))
		check(client.RoleGrantPermission(ctx, user, "/locks/", "/locks0", permission))
		check(client.UserAdd(ctx, user, "secret"))
		check(client.UserGrantRole(ctx, user, user))
	}
	check(client.RoleGrantPermission(ctx, "writer", "/narrow/", "/narrow0", clientv3.PermissionType(clientv3.PermRead)))
	for _, prefix := range []string{"/narrow/lock", "/narrow/session"} {
		check(client.RoleGrantPermission(ctx, "writer", prefix+"/", prefix+"0", clientv3.PermissionType(clientv3.PermReadWrite)))
	}
	check(client.RoleGrantPermission(ctx, "writer", "/few/", "/few0", clientv3.PermissionType(clientv3.PermRead)))
	for _, prefix := range []string{"/few/lock", "/few/wait", "/few/inbox", "/few/session", "/few/tail"} {
		check(client.RoleGrantPermission(ctx, "writer", prefix+"/", prefix+"0", clientv3.PermissionType(clientv3.PermReadWrite)))
	}
	check(client.AuthEnable(ctx))
	as := func(user, root string) diagnosis { return doctor(t, "etcd://"+user+"@"+server.Addr()+root) }
	as("writer:secret", "/locks").passes(checkup.Permissions, checkup.Version, checkup.Quota).finds(checkup.SingleMember, checkup.Warning, "")
	as("reader:secret", "/locks").finds(checkup.Permissions, checkup.Critical, "readwrite on /locks/lock/")
	doctor(t, "etcd://reader:secret@"+server.Addr()+"/locks", "--needs", "view").passes(checkup.Permissions)
	as("writer:secret", "/narrow").finds(checkup.Permissions, checkup.Critical, "readwrite on /narrow/tail/")
	locker := "etcd://writer:secret@" + server.Addr() + "/few"
	doctor(t, locker).finds(checkup.Permissions, checkup.Warning, "for limits, the user lacks readwrite on /few/rate/, readwrite on /few/refused/").
		finds(checkup.Permissions, checkup.Info, "/few/freeze/").lacks(checkup.Permissions, checkup.OK).lacks(checkup.Permissions, checkup.Critical)
	doctor(t, locker, "--needs", "locks,elections").passes(checkup.Permissions)
	doctor(t, locker, "--needs", "locks,jobs").finds(checkup.Permissions, checkup.Critical, "for jobs, the user lacks readwrite on /few/job/")
	as("writer:secret", "/other").finds(checkup.Permissions, checkup.Critical, "read on /other/")
	as("writer:wrong", "/locks").finds(checkup.Connection, checkup.Unknown, "credentials").exits(cmdutil.ExitDenied)
}

func TestDoctorEtcdCertificates(t *testing.T) {
	t.Parallel()
	authority := testcert.NewAuthority(t, "authority")
	start := func(left time.Duration) string {
		o := etcdtest.Options()
		authority.Expiry = time.Now().Add(left)
		o.CertFile, o.KeyFile = authority.Server(t)
		return "etcd://" + etcdtest.StartWith(t, o).Addr() + "?cacert=" + authority.File
	}
	valid := start(20 * time.Hour)
	doctor(t, valid).passes(checkup.Certificate, checkup.ClockSkew)
	doctor(t, start(5*time.Hour)).finds(checkup.Certificate, checkup.Warning, expiringServer)
	authority.Expiry = time.Now().Add(time.Hour)
	cert, key := authority.Client(t)
	doctor(t, valid+"&cert="+cert+"&key="+key).finds(checkup.Certificate, checkup.Critical, `the client certificate "client" expires`)
	doctor(t, start(-time.Hour)).finds(checkup.Certificate, checkup.Critical, `the server certificate "server" expired`).exits(cmdutil.ExitCritical)
}

func TestDoctorZooKeeper(t *testing.T) {
	t.Parallel()
	server := zkserver.Start(t, 1, "maxSessionTimeout=20000", "maxClientCnxns=10")
	addr := server.Addrs()[0]
	url := joinURL("zk", addr) + "/locks"
	d := doctor(t, url).finds(checkup.SingleMember, checkup.Warning, "one member").finds(checkup.SessionTimeout, checkup.Warning, "20s instead of the TTL (40s)").
		passes(checkup.Permissions, checkup.ConnectionLimit, checkup.ClockSkew)
	requireSkewFound(t, url)
	if strings.HasPrefix(server.Mntr(t, 0)["zk_version"], "3.8.0") {
		d.finds(checkup.Version, checkup.Warning, "ZooKeeper 3.8.0 can lose acknowledged transactions")
	}
	doctor(t, url+"?ttl=20s").passes(checkup.SessionTimeout)
	doctor(t, url+"?ttl=5s..30s").finds(checkup.SessionTimeout, checkup.Warning, "20s instead of the TTL (30s)")
	doctor(t, url, "--ttl", "5s..20s").passes(checkup.SessionTimeout)

	connect := func() *gozk.Conn {
		conn, _, err := gozk.Connect([]string{addr}, 20*time.Second, gozk.WithLogInfo(false))
		require.NoError(t, err)
		t.Cleanup(conn.Close)
		children, _, err := conn.Children("/")
		require.NoError(t, err)
		require.NotContains(t, children, "locks")
		return conn
	}
	conn := connect()
	_, err := conn.Create("/guarded", nil, 0, append(gozk.WorldACL(gozk.PermRead), gozk.DigestACL(gozk.PermAll, "ann", "secret")...))
	require.NoError(t, err)
	doctor(t, "zk://"+addr+"/guarded/locks").finds(checkup.Permissions, checkup.Critical, "CREATE on /guarded").
		passes(checkup.ClockSkew) // cons needs no write access
	doctor(t, "zk://ann:secret@"+addr+"/guarded/locks").passes(checkup.Permissions)
	require.Contains(t, mustOutput(t, "zk://"+addr+"/other?ttl=20s", "backends --cycles 1"), "no failover (single member)")

	for range 5 {
		connect()
	}
	testwait.Eventually(t, "the limit to be reported", func() bool { // connections of earlier runs may still count
		return doctor(t, url).has(checkup.ConnectionLimit, checkup.Warning, "of 10 connections")
	})
}

// TestDoctorZooKeeperStock checks a server that allows only the default four-letter command, over TLS.
func TestDoctorZooKeeperStock(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	ca, cert, key := expiringCertificate(t)
	var store []byte
	for _, file := range []string{key, cert} {
		data, err := os.ReadFile(file)
		require.NoError(t, err)
		store = append(store, data...)
	}
	file, port := filepath.Join(t.TempDir(), "server.pem"), strconv.Itoa(zkserver.FreePort(t))
	require.NoError(t, os.WriteFile(file, store, 0o600))
	zkserver.Start(t, 1, "4lw.commands.whitelist=srvr", "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory", "ssl.clientAuth=none",
		"secureClientPort="+port, "secureClientPortAddress=127.0.0.1", "ssl.keyStore.location="+file, "ssl.keyStore.type=PEM")
	var d diagnosis
	testwait.Eventually(t, "the TLS port to open", func() bool {
		d = doctor(t, "zk://127.0.0.1:"+port+"?cacert="+ca)
		return d.has(checkup.Connection, checkup.OK, "")
	})
	d.finds(checkup.Certificate, checkup.Warning, expiringServer).finds(checkup.ConnectionLimit, checkup.Info, "not verified").exits(cmdutil.ExitWarning)
}

func TestDoctorZooKeeperEnsemble(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	addrs, other := zkserver.StartStock(t, 3).Addrs(), zkserver.Start(t, 1).Addrs()[0]
	url, mixed := joinURL("zk", addrs...), joinURL("zk", addrs[0], addrs[1], other)
	doctor(t, url, "--ignore", "version").passes(checkup.MixedClusters, checkup.SingleMember, checkup.UnlistedMembers, checkup.FailoverTime,
		checkup.SessionTimeout).exits(cmdutil.ExitOK)
	doctor(t, url+"?ttl=15s").finds(checkup.FailoverTime, checkup.Warning, "at least 33s")
	doctor(t, joinURL("zk", addrs[0], addrs[1], closedAddr(t))).finds(checkup.Connection, checkup.Warning, "refused")
	doctor(t, joinURL("zk", addrs[0])).finds(checkup.UnlistedMembers, checkup.Warning, "1 of 3")
	doctor(t, mixed).finds(checkup.MixedClusters, checkup.Critical, "ensemble 2 at "+other)
}

// TestDoctorZooKeeperClock checks a server that reveals its clock only through a write.
func TestDoctorZooKeeperClock(t *testing.T) {
	t.Parallel()
	addrs := zkserver.Start(t, 1, "4lw.commands.whitelist=srvr").Addrs()
	url := joinURL("zk", addrs...)
	doctor(t, url+"/new/locks").passes(checkup.ClockSkew)
	if wallclock.Supported() {
		doctorProcess(t, "lockctl-ahead", url).finds(checkup.ClockSkew, checkup.Warning, "behind this machine's").
			finds(checkup.ClockSkew, checkup.Warning, "detached holds can expire late")
	}
	conn, _, err := gozk.Connect(addrs, 20*time.Second, gozk.WithLogInfo(false))
	require.NoError(t, err)
	t.Cleanup(conn.Close)
	children, _, err := conn.Children("/")
	require.NoError(t, err)
	require.Equal(t, []string{"zookeeper"}, children)

	_, err = conn.Create("/guarded", nil, 0, gozk.WorldACL(gozk.PermRead))
	require.NoError(t, err)
	doctor(t, url+"/guarded").finds(checkup.ClockSkew, checkup.Info, "a client that can write")
}

func TestDoctorZooKeeperWithoutCons(t *testing.T) {
	t.Parallel()
	addrs := zkserver.Start(t, 1, "4lw.commands.whitelist=srvr,conf", "maxClientCnxns=20").Addrs()
	url := joinURL("zk", addrs...)
	doctor(t, url).passes(checkup.ConnectionLimit)
	for range 15 {
		conn, _, err := gozk.Connect(addrs, 20*time.Second, gozk.WithLogInfo(false))
		require.NoError(t, err)
		t.Cleanup(conn.Close)
	}
	require.NotRegexp(t, `\bcons\b`, awaitFinding(t, url, checkup.ConnectionLimit, checkup.Info, "allows 20 per host").output)
}

// TestDoctorZooKeeperMembers checks an ensemble that allows only the default four-letter command.
func TestDoctorZooKeeperMembers(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	ensemble := zkserver.Start(t, 3, "4lw.commands.whitelist=srvr")
	addrs := ensemble.Addrs()
	url := joinURL("zk", addrs...)
	d := doctor(t, url, "--ignore", "version").passes(checkup.SingleMember)
	d.finds(checkup.FailoverTime, checkup.Info, "not verified").finds(checkup.ConnectionLimit, checkup.Info, "not verified").exits(cmdutil.ExitOK)
	d.finds(checkup.ClockSkew, checkup.OK, addrs[ensemble.Leader(t)]).finds(checkup.ClockSkew, checkup.Info, addrs[(ensemble.Leader(t)+1)%3])
	require.NotRegexp(t, `\bcons\b`, d.output)
	alias := strings.Replace(addrs[0], "127.0.0.1", "localhost", 1)
	doctor(t, joinURL("zk", addrs[0], alias, addrs[1])).finds(checkup.UnlistedMembers, checkup.Warning, "2 of 3").lacks(checkup.SingleMember, checkup.OK)
	ensemble.Kill(t, (ensemble.Leader(t)+1)%3)
	doctor(t, url).finds(checkup.SingleMember, checkup.Warning, "only 2 of 3")
}
