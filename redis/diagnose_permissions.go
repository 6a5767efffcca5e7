package redis

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/permission"
)

// allowedScript returns 1 for each command that the user may run, and 0 for the others. Each command's words end with an empty one.
const allowedScript = `if not redis.acl_check_cmd then return false end
local allowed, command = {}, {}
for _, word in ipairs(ARGV) do
	if word ~= '' then command[#command + 1] = word else
		allowed[#allowed + 1] = redis.acl_check_cmd(unpack(command)) and 1 or 0
		command = {}
	end
end
return allowed`

// sampleCommands has valid arguments for each command that the driver sends.
const sampleCommands = `evalsha 0 0, ping, time, info, wait 0 0, scan 0, unsubscribe, publish CHANNEL 1, subscribe CHANNEL,
	get KEY, set KEY 1, del KEY, pexpire KEY 1, pexpireat KEY 1, pttl KEY, hset KEY 1 1, hget KEY 1, hmget KEY 1, hdel KEY 1,
	xadd KEY * 1 1, xrange KEY - +, xtrim KEY maxlen 1, zadd KEY 1 1, zrem KEY 1, zrange KEY 0 0, zrangebyscore KEY 0 0,
	zrangebylex KEY - +, zrevrangebylex KEY + -, zlexcount KEY - +`

// An aclSample is a command that the server evaluates, and the two rules that it needs.
type aclSample struct {
	command, pattern string // pattern is "" for a command without a key or channel
	words            []string
	allowed          bool
}

// sampleTargets returns a key or channel for each pattern of the permission table, and whether the backend has only leases.
func (s *server) sampleTargets() (targets map[string]string, leases bool) {
	keys := s.layout.keys(s.lock)
	tag, clustered := defaultTag, s.info["cluster_enabled"] == "1"
	if clustered {
		tag = slotTag(s.layout.prefix)
	}
	return map[string]string{
		permission.LockKeys: keys[0], permission.NoteKeys: keys[1], permission.TokenKeys: keys[2], permission.RecipeKeys: s.layout.recipeKey(tag, "data"),
		permission.ReleaseChannel: s.layout.channel(s.lock), permission.HintChannel: hintPrefix + s.layout.prefix + escape(s.lock),
	}, s.LeasesOnly() || clustered && hashTag(s.layout.prefix) == ""
}

// aclSamples returns each command with each of the targets that it can take.
func aclSamples(targets map[string]string) (samples []aclSample) {
	for text := range strings.SplitSeq(sampleCommands, ",") {
		words := strings.Fields(text)
		command := "+" + strings.Replace(words[0], "evalsha", "@scripting", 1)
		if !slices.Contains(words, "KEY") && !slices.Contains(words, "CHANNEL") {
			samples = append(samples, aclSample{command: command, words: words})
			continue
		}
		for _, pattern := range slices.Sorted(maps.Keys(targets)) {
			if strings.HasPrefix(pattern, "~") == (words[1] == "KEY") {
				samples = append(samples, aclSample{command: command, pattern: pattern, words: slices.Replace(slices.Clone(words), 1, 2, targets[pattern])})
			}
		}
	}
	return samples
}

// checkPermissions has the server evaluate its ACL without running the commands.
func (s *server) checkPermissions(ctx context.Context) {
	targets, leases := s.sampleTargets()
	samples := aclSamples(targets)
	var args []any
	for _, sample := range samples {
		for _, word := range sample.words {
			args = append(args, word)
		}
		args = append(args, "")
	}
	allowed, err := s.client.Eval(ctx, allowedScript, nil, args...).Int64Slice()
	switch {
	case errors.Is(err, redis.Nil) && s.isUnrestricted(ctx):
		allowed = slices.Repeat([]int64{1}, len(samples))
	case errors.Is(err, redis.Nil):
		s.Unknown(checkup.Permissions, errors.New("before Redis 7, ACL rules cannot be checked without writing"), "acquire a lock to check the permissions")
		return
	case checkup.IsDenied(classifyError(err)):
		s.Denied("+@scripting")
		return
	case err != nil:
		s.Unknown(checkup.Permissions, classifyError(err), "")
		return
	}
	for i := range min(len(samples), len(allowed)) {
		samples[i].allowed = allowed[i] == 1
	}
	s.CheckPermissions(permission.Redis(leases), false, func(p permission.Permission) (string, error) {
		switch target, isPattern := targets[p.Action]; {
		case isPattern && !hasPattern(samples, p.Action):
			return "access to " + target, nil
		case !isPattern && !hasCommand(samples, p.Action):
			return p.Action, nil
		}
		return "", nil
	})
}

// hasCommand reports whether the user may run a command on some target.
func hasCommand(samples []aclSample, command string) bool {
	return slices.ContainsFunc(samples, func(s aclSample) bool { return s.command == command && s.allowed })
}

// hasPattern reports whether the user may access a pattern's target, with every command that the user may run on any other.
func hasPattern(samples []aclSample, pattern string) (has bool) {
	for _, s := range samples {
		if s.pattern == pattern && !s.allowed && hasCommand(samples, s.command) {
			return false
		}
		has = has || s.pattern == pattern && s.allowed
	}
	return has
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
