package redis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockctl/lockctl/internal/checkup"
)

const (
	redisPage    = "docs/reference/stores/redis.md"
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

// deniedScript returns the positions of the commands that the user may not run. Each command's words end with an empty one.
const deniedScript = `if not redis.acl_check_cmd then return false end
local denied, command, n = {}, {}, 0
for _, word in ipairs(ARGV) do
	if word ~= '' then command[#command + 1] = word else
		if not redis.acl_check_cmd(unpack(command)) then denied[#denied + 1] = n end
		command, n = {}, n + 1
	end
end
return denied`

// recipeCommands has a sample of each command that the recipes need, without its key.
const recipeCommands = `hset 1 1, hget 1, hdel 1, pexpireat 1, xadd * 1 1, xrange - +, xtrim maxlen 1, zadd 1 1, zrem 1, zrange 0 0,
	zrangebyscore 0 0, zrangebylex - +, zrevrangebylex + -, zlexcount - +`

// commandsToCheck returns a sample of each command that locks need, and of those that only other features need.
func (s *server) commandsToCheck() (required, optional [][]string) {
	keys, channel := s.layout.keys(s.lock), s.layout.channel(s.lock)
	lock, note, counter := keys[0], keys[1], keys[2]
	required = [][]string{
		{"evalsha", "0", "0"}, {"time"}, {"get", lock}, {"set", lock, "1"}, {"del", lock}, {"pexpire", lock, "1"}, {"pttl", lock},
		{"hset", note, "1", "1"}, {"hmget", note, "1"}, {"set", counter, "1"},
	}
	optional = [][]string{{"scan", "0"}, {"publish", channel, "1"}, {"subscribe", channel}}
	tag, clustered := defaultTag, s.info["cluster_enabled"] == "1"
	if clustered {
		tag = slotTag(s.layout.prefix)
	}
	if !clustered || hashTag(s.layout.prefix) != "" {
		for _, sample := range s.ForFullClient(strings.Split(recipeCommands, ",")) {
			words := strings.Fields(sample)
			required = append(required, slices.Insert(words, 1, s.layout.recipeKey(tag, "data")))
		}
	}
	return required, optional
}

// checkPermissions has the server evaluate its ACL without running the commands.
func (s *server) checkPermissions(ctx context.Context) {
	required, optional := s.commandsToCheck()
	commands := slices.Concat(required, optional)
	var args []any
	for _, command := range commands {
		for _, word := range command {
			args = append(args, word)
		}
		args = append(args, "")
	}
	denied, err := s.client.Eval(ctx, deniedScript, nil, args...).Int64Slice()
	switch {
	case errors.Is(err, redis.Nil) && s.isUnrestricted(ctx):
	case errors.Is(err, redis.Nil):
		s.Unknown(checkup.Permissions, errors.New("before Redis 7, ACL rules cannot be checked without writing"), "acquire a lock to check the permissions")
		return
	case checkup.IsDenied(classifyError(err)):
		s.CheckGrants([]string{"+@scripting"}, nil, "", redisPage)
		return
	case err != nil:
		s.Unknown(checkup.Permissions, classifyError(err), "")
		return
	}
	var missing, limiting []string
	for _, i := range denied {
		text := strings.ToUpper(commands[i][0])
		if len(commands[i]) > 1 && text != "SCAN" && text != "EVALSHA" {
			text = fmt.Sprintf("%s on %s", text, commands[i][1])
		}
		if int(i) < len(required) {
			missing = append(missing, text)
		} else {
			limiting = append(limiting, text)
		}
	}
	s.CheckGrants(missing, limiting, "listing or prompt handoffs are unavailable", redisPage)
}

// isUnrestricted reports whether the user may run all commands on all keys, on Redis 6.
func (s *server) isUnrestricted(ctx context.Context) bool {
	user, _ := s.client.Do(ctx, "acl", "whoami").Text()          // a restricted user gets errors,
	rules, _ := s.client.Do(ctx, "acl", "getuser", user).Slice() // and thus no rules
	if len(rules) < 2 {
		return false
	}
	flags, _ := rules[1].([]any)
	return slices.Contains(flags, "allkeys") && slices.Contains(flags, "allcommands")
}
