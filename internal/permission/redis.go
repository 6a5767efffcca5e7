package permission

import (
	"slices"
	"strings"
)

// The ACL rules for Redis's keys and channels, with the prefix "locks:". Other rules are commands, such as "+get".
const (
	LockKeys       = "~locks:*"
	NoteKeys       = "~{*}lockctl:note:locks:*"
	TokenKeys      = "~{*}lockctl:token"
	RecipeKeys     = "~{0}lockctl:recipes:locks:#*"
	ReleaseChannel = "&lockctl:released:locks:*"
	HintChannel    = "&lockctl:hints:locks:*"
)

// RedisCluster has the rules that every user of Redis Cluster needs in addition.
const RedisCluster = "+cluster|slots +cluster|shards +command +asking"

// Redis returns the table for Redis's full client, or for its lease client and Redlock. An action is an ACL rule.
func Redis(leases bool) Store {
	read := rules(LockKeys, NoteKeys, "+@scripting +ping +get +pttl +hmget")
	write := slices.Concat(read, rules(TokenKeys, "+time +set +del +pexpire +hset +info +wait"))
	notify := rules(ReleaseChannel, "+publish +subscribe +unsubscribe")
	if leases {
		return Store{[]Row{row(leaseWriters(), write), row([]Use{View}, read, rules("+scan")), row([]Use{Notifications}, notify)}, grantRules}
	}
	readRecipes := rules(RecipeKeys, "+scan +hget +xrange +zrange +zrangebyscore +zrangebylex +zrevrangebylex +zlexcount")
	senders := []Use{Ask, Break, ControlJobs} // a holder that subscribes would see their notices only at its next renewal
	first := row(slices.DeleteFunc(writers(), func(u Use) bool { return slices.Contains(senders, u) }),
		write, readRecipes, rules("+hdel +pexpireat +xadd +xtrim +zadd +zrem"))
	return Store{[]Row{
		first,
		extend(first, senders, rules(HintChannel, "+publish")),
		row([]Use{View}, read, rules(TokenKeys, "+time"), readRecipes),
		row([]Use{Notifications}, rules(HintChannel), notify),
	}, grantRules}
}

func rules(lists ...string) (permissions []Permission) {
	for rule := range strings.FieldsSeq(strings.Join(lists, " ")) {
		permissions = append(permissions, Permission{Action: rule})
	}
	return permissions
}

// grantRules returns a line with the rules for keys and channels, and one with those for commands.
func grantRules(_ string, permissions []Permission) []string {
	var patterns, commands []string
	for _, p := range permissions {
		if strings.HasPrefix(p.Action, "+") {
			commands = append(commands, p.Action)
		} else {
			patterns = append(patterns, p.Action)
		}
	}
	return []string{strings.Join(patterns, " "), strings.Join(commands, " ")}
}
