package redis

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockctl/lockctl/internal/checkup"
)

const (
	infoRemedy   = "allow the user to run INFO (+info), or check the setting yourself"
	configRemedy = "allow the user to run CONFIG GET (+config|get), or check the setting yourself"

	connectionsPerClient = 6 // a few for requests, and one for pub/sub
)

// A server is one Redis process that Diagnose checks.
type server struct {
	*checkup.Member
	client *redis.Client
	layout layout
	lock   string // the name for which permissions are checked

	info    map[string]string
	infoErr error
}

// needs returns an error unless INFO has reported all of the fields.
func (s *server) needs(fields ...string) error {
	for _, field := range fields {
		if s.info[field] == "" {
			return cmp.Or(classifyError(s.infoErr), errors.New("INFO does not report "+field))
		}
	}
	return nil
}

// has reports whether INFO has the fields that a check needs. If not, it records that the check could not run.
func (s *server) has(id checkup.ID, fields ...string) bool {
	err := s.needs(fields...)
	if err != nil {
		s.Unknown(id, err, infoRemedy)
	}
	return err == nil
}

func (s *server) number(field string) int64 {
	n, _ := strconv.ParseInt(s.info[field], 10, 64) // the caller has checked that the field exists
	return n
}

func (s *server) config(ctx context.Context, name string) (string, error) {
	values, err := s.client.ConfigGet(ctx, name).Result()
	if err == nil && values[name] == "" {
		err = errors.New("the server does not report " + name)
	}
	return values[name], classifyError(err)
}

// checkStorage runs the checks that apply to masters and replicas alike.
func (s *server) checkStorage(ctx context.Context) {
	if version := s.info["valkey_version"]; version != "" {
		s.CheckVersion(checkup.Version, "Valkey", version)
	} else if s.has(checkup.Version, "redis_version") {
		s.CheckVersion(checkup.Version, "Redis", s.info["redis_version"])
	}
	switch policy := evicts(s.info); {
	case !s.has(checkup.Eviction, "maxmemory_policy"):
	case policy != "":
		s.Add(checkup.Eviction, checkup.Critical, "set maxmemory-policy to noeviction", evictionProblem, policy)
	default:
		s.OK(checkup.Eviction, "maxmemory-policy is noeviction")
	}
	switch {
	case !s.has(checkup.Quota, "used_memory", "maxmemory"):
	case s.number("maxmemory") == 0:
		s.OK(checkup.Quota, "maxmemory is not set")
	case evicts(s.info) == "": // otherwise, a full server evicts instead of refusing
		s.CheckQuota("maxmemory", s.number("used_memory"), s.number("maxmemory"), refusals["OOM"].remedy)
	}
	if s.has(checkup.ConnectionLimit, "connected_clients", "maxclients") {
		s.CheckConnections(connectionsPerClient, checkup.Limit{Setting: "maxclients", Used: s.number("connected_clients"), Max: s.number("maxclients")})
	}
	s.checkPersistence(ctx)
	s.ReadClock(func() (time.Time, error) {
		now, err := s.client.Time(ctx).Result()
		return now, classifyError(err)
	})
}

func (s *server) checkPersistence(ctx context.Context) {
	const remedy = "set appendonly yes and appendfsync always"
	if !s.has(checkup.Durability, "aof_enabled") {
		return
	}
	if s.info["aof_enabled"] == "0" {
		s.Add(checkup.Durability, checkup.Warning, remedy,
			"appendonly is no, so a restart loses recent writes and delays locks, and a hold may last at most %v without a renewal", maxVolatileTTL)
		return
	}
	const skipSetting = "no-appendfsync-on-rewrite"
	mode, err := s.config(ctx, "appendfsync")
	skips, skipsErr := s.config(ctx, skipSetting)
	switch err = cmp.Or(err, skipsErr); {
	case err != nil:
		s.Unknown(checkup.Durability, err, configRemedy)
	case mode != "always":
		s.Add(checkup.Durability, checkup.Warning, remedy, "appendfsync is %s, so %s", mode, checkup.CrashRisk)
	case skips == "yes":
		s.Add(checkup.Durability, checkup.Warning, "set "+skipSetting+" no", "%s is yes, so during a background save %s", skipSetting, checkup.CrashRisk)
	default:
		s.OK(checkup.Durability, "every write is synced to disk")
	}
}

// checkWritable checks that the server accepts writes from this user.
func (s *server) checkWritable(ctx context.Context) {
	s.checkPermissions(ctx)
	if !s.has(checkup.ReadOnly, "role") {
		return
	}
	code, err := s.refusal(ctx)
	switch {
	case err != nil:
		s.Unknown(checkup.ReadOnly, err, configRemedy)
	case code != "":
		s.Add(checkup.ReadOnly, checkup.Critical, refusals[code].remedy, "the server %s", refusals[code].cause)
	default:
		s.OK(checkup.ReadOnly, "the server is not read-only")
	}
}

// refusal returns the key in refusals of the error that a write would get, or "".
func (s *server) refusal(ctx context.Context) (string, error) {
	switch {
	case s.info["role"] == "slave":
		return "READONLY", nil
	case s.info["aof_last_write_status"] == "err":
		return "MISCONF", nil
	case s.info["min_slaves_good_slaves"] == "0":
		return "NOREPLICAS", nil
	case s.info["min_slaves_good_slaves"] != "":
		needed, err := s.config(ctx, "min-replicas-to-write")
		if err != nil {
			return "", err
		}
		if n, _ := strconv.ParseInt(needed, 10, 64); n > s.number("min_slaves_good_slaves") {
			return "NOREPLICAS", nil
		}
	}
	if s.info["rdb_last_bgsave_status"] != "err" {
		return "", nil
	}
	stops, err := s.config(ctx, "stop-writes-on-bgsave-error")
	if stops == "yes" {
		return "MISCONF", nil
	}
	return "", err
}

func (s *server) checkReplication() {
	const risk = "replication is asynchronous, so " + checkup.AsyncRisk
	s.checkReplicaLinks()
	switch {
	case !s.has(checkup.Replication, "connected_slaves"), s.info["role"] == "slave":
	case s.number("connected_slaves") == 0:
		s.NoReplicas()
	case s.info["min_slaves_good_slaves"] == "" || checkup.Older(s.info["redis_version"], "7"): // 6.2 exempts scripts
		s.Add(checkup.Replication, checkup.Warning, "set min-replicas-to-write and min-replicas-max-lag, on Redis 7 or later",
			risk+"; a partitioned master grants locks again once it has disconnected its replicas")
	default:
		s.Add(checkup.Replication, checkup.Info, "make the protected resource check fencing tokens", risk)
	}
}
