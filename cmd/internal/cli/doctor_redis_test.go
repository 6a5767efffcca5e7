package cli

import (
	"net"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/permission"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

func TestDoctorRedis(t *testing.T) {
	t.Parallel()
	server := redisserver.Start(t, "--appendfsync", "always")
	url, admin := "redis://"+server.Addr(), server.Client(t)
	doctor(t, url).passes(checkup.Version, checkup.Permissions, checkup.ReadOnly, checkup.Eviction, checkup.Durability, checkup.Quota,
		checkup.ClockSkew, checkup.ConnectionLimit).exits(cmdutil.ExitOK)
	require.Zero(t, admin.DBSize(t.Context()).Val())
	requireSkewFound(t, url)
	doctor(t, "redis://"+redisserver.StartEphemeral(t).Addr()).finds(checkup.Durability, checkup.Warning, "appendonly is no")

	for _, c := range []struct {
		setting, value string
		id             checkup.ID
		severity       checkup.Severity
	}{
		{"maxmemory-policy", "volatile-lru", checkup.Eviction, checkup.Critical},
		{"appendfsync", "everysec", checkup.Durability, checkup.Warning},
		{"no-appendfsync-on-rewrite", "yes", checkup.Durability, checkup.Warning},
		{"maxmemory", "1", checkup.Quota, checkup.Critical},
		{"maxclients", "6", checkup.ConnectionLimit, checkup.Warning},
		{"min-replicas-to-write", "1", checkup.ReadOnly, checkup.Critical},
		{"maxclients", "1", checkup.ConnectionLimit, checkup.Critical},
	} {
		old := admin.ConfigGet(t.Context(), c.setting).Val()[c.setting]
		require.NoError(t, admin.ConfigSet(t.Context(), c.setting, c.value).Err())
		doctor(t, url).finds(c.id, c.severity, "")
		require.NoError(t, admin.ConfigSet(t.Context(), c.setting, old).Err())
	}
}

func TestDoctorRedisPermissions(t *testing.T) {
	t.Parallel()
	server := redisserver.Start(t)
	admin := server.Client(t)
	as := func(rules string, args ...string) diagnosis {
		command := []any{"ACL", "SETUSER", "ann", "reset", "resetchannels", "on", ">secret"}
		for _, rule := range strings.Fields(rules) {
			command = append(command, rule)
		}
		require.NoError(t, admin.Do(t.Context(), command...).Err())
		return doctor(t, "redis://ann:secret@"+server.Addr()+"?prefix=locks:", args...)
	}
	d := as("~* &* +@all -info")
	for _, id := range []checkup.ID{checkup.Version, checkup.Eviction, checkup.Durability, checkup.ReadOnly, checkup.Quota} {
		require.False(t, d.finds(id, checkup.Unknown, "+info").has(id, checkup.OK, ""))
	}
	as("~* &* +@all -@scripting").finds(checkup.Permissions, checkup.Critical, "+@scripting")
	rules := func(leases bool) string {
		table := permission.Redis(leases)
		return " " + strings.Join(table.Grant("ann", table.Needs(permission.Uses()...)), " ")
	}
	documented, forRecipes := rules(true), rules(false)
	if strings.Contains(admin.Info(t.Context(), "server").Val(), "redis_version:6.") {
		as(documented).finds(checkup.Permissions, checkup.Unknown, "before Redis 7")
		return
	}
	as(documented).finds(checkup.Permissions, checkup.Critical, "access to {0}lockctl:recipes:locks:#data")
	as(documented + forRecipes).passes(checkup.Permissions)
	as(documented+forRecipes+" -zrem").finds(checkup.Permissions, checkup.Critical, "lacks +zrem")
	as(forRecipes+" -evalsha").finds(checkup.Permissions, checkup.Critical, "lacks +@scripting")
	as(strings.Replace(forRecipes, "~locks:*", "%R~locks:*", 1)).finds(checkup.Permissions, checkup.Critical, "lacks access to locks:")
	narrow := strings.Replace(forRecipes, "~locks:*", "~locks:jobs/*", 1)
	as(narrow).finds(checkup.Permissions, checkup.Critical, "")
	as(narrow, "--lock", "jobs/daily").passes(checkup.Permissions)
}

func TestDoctorRedisCertificate(t *testing.T) {
	t.Parallel()
	ca, cert, key := expiringCertificate(t)
	addr := closedAddr(t)
	_, port, _ := net.SplitHostPort(addr)
	redisserver.Start(t, "--tls-port", port, "--tls-cert-file", cert, "--tls-key-file", key, "--tls-auth-clients", "no")
	doctor(t, "rediss://"+addr+"?cacert="+ca).finds(checkup.Certificate, checkup.Warning, expiringServer)
}

func TestDoctorRedlock(t *testing.T) {
	t.Parallel()
	var addrs []string
	for range 3 {
		addrs = append(addrs, redisserver.Start(t, "--appendfsync", "always", "--repl-diskless-sync-delay", "0").Addr())
	}
	doctor(t, joinURL("redlock", addrs...)).passes(checkup.Independence, checkup.Durability, checkup.Eviction).exits(cmdutil.ExitOK)
	doctor(t, joinURL("redlock", addrs[0], addrs[1], closedAddr(t))).finds(checkup.Connection, checkup.Warning, "refused").exits(cmdutil.ExitWarning)
	doctor(t, joinURL("redlock", addrs[0], closedAddr(t), closedAddr(t))).exits(cmdutil.ExitUnavailable)

	host, port, _ := net.SplitHostPort(addrs[0])
	replica := redisserver.Start(t, "--replicaof", host, port, "--appendonly", "no").Addr()
	testwait.Eventually(t, "the replica to be reported", func() bool {
		return doctor(t, joinURL("redlock", addrs[0], addrs[1], replica)).has(checkup.Independence, checkup.Critical, replica)
	})
	doctor(t, "redis://"+replica).finds(checkup.ReadOnly, checkup.Critical, "read-only replica")
	doctor(t, "redis://"+addrs[0]).finds(checkup.Replication, checkup.Warning, "min-replicas-to-write")
}

func TestDoctorRedisSentinel(t *testing.T) {
	t.Parallel()
	f := redisserver.StartFailoverWith(t, nil)
	url := joinURL("redis", f.Sentinels...) + "?master=" + f.Name
	require.NoError(t, f.Replica.Client(t).ConfigSet(t.Context(), "maxmemory-policy", "allkeys-lru").Err())
	doctor(t, url).finds(checkup.FailoverTime, checkup.Warning, "at least 68s").finds(checkup.Eviction, checkup.Critical, f.Replica.Addr()).
		finds(checkup.Eviction, checkup.OK, f.Master.Addr()).passes(checkup.Connection, checkup.MixedClusters, checkup.ReadOnly)
	doctor(t, url+"&ttl=70s").passes(checkup.FailoverTime)
	doctor(t, url+"s").finds(checkup.Connection, checkup.Unknown, `a master named "lockss"`).exits(cmdutil.ExitUnavailable)
	doctor(t, "redis://"+f.Sentinels[0]).finds(checkup.Connection, checkup.Unknown, "master=NAME").exits(cmdutil.ExitUsage)

	testwait.Eventually(t, "the Sentinels to connect", func() bool { return !doctor(t, url).has(checkup.SingleMember, checkup.Warning, "") })
	require.NoError(t, f.Replica.Client(t).ConfigSet(t.Context(), "replica-priority", "0").Err())
	require.NoError(t, f.SentinelServers[0].Client(t).Do(t.Context(), "sentinel", "set", f.Name, "quorum", "4").Err())
	doctor(t, url).finds(checkup.SingleMember, checkup.Warning, "the quorum (4) exceeds the number of Sentinels (3)")
	testwait.Eventually(t, "Sentinel to read the priority", func() bool {
		return doctor(t, url).has(checkup.SingleMember, checkup.Warning, "replica-priority of 0")
	})
}

func TestDoctorRedisCluster(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	masters, _ := redisserver.StartReplicatedCluster(t)
	url := joinURL("redis", masters[0].Addr(), masters[1].Addr()) + "?cluster=true"
	mustRun(t, url, "hold", "b", "--", "true") // the slot map omits a replica until it has received a write
	require.NoError(t, masters[2].Client(t).ConfigSet(t.Context(), "maxmemory-policy", "allkeys-lru").Err())
	testwait.Eventually(t, "the replica to be in the slot map", func() bool {
		return doctor(t, url).has(checkup.FailoverTime, checkup.Warning, "at least 60s")
	})
	doctor(t, url+"&ttl=60s").finds(checkup.Eviction, checkup.Critical, masters[2].Addr()).passes(checkup.FailoverTime, checkup.MixedClusters, checkup.Permissions)
	other := redisserver.StartCluster(t)[0].Addr()
	doctor(t, joinURL("redis", masters[0].Addr(), other)+"?cluster=true").finds(checkup.MixedClusters, checkup.Critical, other)
	require.NoError(t, masters[2].Process().Kill())
	testwait.Eventually(t, "the master to be reported", func() bool {
		return doctor(t, url).has(checkup.Connection, checkup.Unknown, masters[2].Addr())
	})
}

// The documented ACL rules include neither command, so their denial must not fail doctor.
func TestDoctorRedisClusterStateDenied(t *testing.T) {
	t.Parallel()
	masters := redisserver.StartCluster(t)
	url := "redis://" + masters[0].Addr() + "?cluster=true"
	allowed := doctor(t, url)
	for _, master := range masters {
		require.NoError(t, master.Client(t).Do(t.Context(), "acl", "setuser", "default", "-cluster", "+cluster|slots").Err())
	}
	doctor(t, url).finds(checkup.ReadOnly, checkup.Info, "+cluster|info").lacks(checkup.ReadOnly, checkup.Unknown).
		finds(checkup.SingleMember, checkup.Info, "+cluster|nodes").lacks(checkup.SingleMember, checkup.Unknown).exits(allowed.code)
}

func TestDoctorRedisClusterMigration(t *testing.T) {
	t.Parallel()
	ctx, masters := t.Context(), redisserver.StartCluster(t)
	url, owner := "redis://"+masters[0].Addr()+"?cluster=true&prefix=", masters[1].Client(t)
	target := masters[0].Client(t).Do(ctx, "cluster", "myid").Val()
	require.NoError(t, owner.Do(ctx, "cluster", "setslot", owner.ClusterKeySlot(ctx, "app").Val(), "migrating", target).Err())
	doctor(t, url+"{app}:").finds(checkup.ReadOnly, checkup.Warning, "migrating")
	doctor(t, url+"{other}:").lacks(checkup.ReadOnly, checkup.Warning)
}

func TestDoctorRedisSentinelFailures(t *testing.T) {
	t.Parallel()
	f := redisserver.StartFailoverWith(t, nil)
	url, master := "redis://"+f.Sentinels[0]+"?master="+f.Name, f.Master.Client(t)
	await := func(text string) {
		t.Helper()
		awaitFinding(t, url, checkup.SingleMember, checkup.Warning, text)
	}
	doctor(t, url).finds(checkup.UnlistedMembers, checkup.Warning, "1 of 3")
	require.NoError(t, f.SentinelServers[1].Process().Kill())
	await("only 2 of 3 Sentinels are reachable")
	require.NoError(t, f.SentinelServers[2].Process().Kill())
	await("2 must agree, so there is no failover")

	require.NoError(t, master.Do(t.Context(), "acl", "setuser", "default", "-psync", "-sync").Err())
	require.NoError(t, master.ClientKillByFilter(t.Context(), "type", "replica").Err())
	await("not replicating from a master")
	require.NoError(t, f.Replica.Process().Kill())
	await("cannot reach any replica")
	require.NoError(t, f.SentinelServers[0].Client(t).Do(t.Context(), "acl", "setuser", "default",
		"-sentinel", "+sentinel|master", "+sentinel|replicas").Err())
	doctor(t, url).finds(checkup.SingleMember, checkup.Info, "SENTINEL SENTINELS").lacks(checkup.SingleMember, checkup.Unknown)
}

func TestDoctorRedisReplicaNotSynced(t *testing.T) {
	t.Parallel()
	master := redisserver.Start(t, "--repl-diskless-sync", "yes", "--repl-diskless-sync-delay", "600", "--appendonly", "no")
	host, port, _ := net.SplitHostPort(master.Addr())
	replica := redisserver.Start(t, "--replicaof", host, port)
	awaitFinding(t, "redis://"+master.Addr(), checkup.SingleMember, checkup.Warning, replica.Addr()+" is not in sync")
}

func TestDoctorRedisClusterFailures(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	masters, replica := redisserver.StartReplicatedCluster(t, "--cluster-node-timeout", "2000")
	url := "redis://" + masters[0].Addr() + "?cluster=true"
	testwait.Eventually(t, "a healthy cluster", func() bool { return !doctor(t, url).has(checkup.SingleMember, checkup.Warning, "") })
	require.NoError(t, masters[0].Client(t).Do(t.Context(), "acl", "setuser", "default", "-zrem").Err())
	doctor(t, url).passes(checkup.ReadOnly, checkup.Permissions)
	doctor(t, url+"&prefix={app}:").finds(checkup.Permissions, checkup.Critical, "lacks +zrem")
	require.NoError(t, replica.Client(t).ConfigSet(t.Context(), "cluster-replica-no-failover", "yes").Err())
	awaitFinding(t, url, checkup.SingleMember, checkup.Warning, "no replica of the master "+masters[0].Addr())
	require.NoError(t, replica.Process().Kill())
	awaitFinding(t, url, checkup.SingleMember, checkup.Warning, "cannot reach its node "+replica.Addr())
	require.NoError(t, masters[0].Client(t).ClusterDelSlots(t.Context(), 0).Err())
	doctor(t, url).finds(checkup.ReadOnly, checkup.Critical, "unassigned slots")
}
