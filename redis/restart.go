package redis

import (
	"context"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/recipes"
)

// A server without an append-only file forgets its locks when it restarts, and nothing distinguishes that from its first start.
// A new client cannot know the TTLs of earlier holders. So no TTL on such a server may exceed maxVolatileTTL, and the server
// grants nothing until it has run for that long. The scripts check the uptime themselves, because a client can miss a restart.

// maxVolatileTTL equals the default TTL, because it is also the wait of a user who has just started a server.
const maxVolatileTTL = defaultTTL

// restartWait allows for the resolution of the server's uptime.
const restartWait = maxVolatileTTL + time.Second

// restartHolder is the value of the key that occupies a free lock during the wait. Waiters treat it like any other holder.
const restartHolder = "before-restart"

// luaRestart defines restart_wait, which returns the milliseconds until the server may grant locks, or nil if it may now.
// Its argument is the result of node.restartArg.
const luaRestart = `
local function restart_wait(seconds)
	local info = seconds ~= '0' and redis.pcall('INFO', 'server')
	local at = type(info) == 'string' and string.find(info, 'uptime_in_seconds:', 1, true)
	local left = at and seconds - math.max(0, tonumber(string.match(info, ':(-?%d+)', at)))
	if not left or left <= 0 or not string.find(redis.call('INFO', 'persistence'), 'aof_enabled:0', 1, true) then return nil end
	return left * 1000 - math.floor(redis.call('TIME')[2] / 1000)
end

local function block_after_restart(key, seconds)
	local left = restart_wait(seconds)
	return left and redis.call('SET', key, '` + restartHolder + `', 'NX', 'PX', left)
end
`

// restartArg returns the uptime, in seconds, below which a server without an append-only file grants nothing.
func (n *node) restartArg() string {
	if n.safety.accepts(riskRestart) {
		return "0"
	}
	return decimal(uint64(restartWait / time.Second))
}

// setAppendOnly is the first remedy for a server without an append-only file. CONFIG SET alone would not survive the restart.
const setAppendOnly = "set appendonly yes in its configuration file"

// restartError explains why the server grants nothing for the given time.
func restartError(left time.Duration) error {
	return fmt.Errorf("the server has just started without an append-only file, so it grants no lock for another %v, "+
		"until any earlier holder has stopped; to avoid this wait, %s, or %s",
		(left + time.Second - 1).Truncate(time.Second), setAppendOnly, backendurl.AcceptAdvice(riskRestart))
}

// checkTTL returns an error if a holder with this TTL could outlast the wait after a restart.
func (n *node) checkTTL(ctx context.Context, key string, ttl time.Duration) error {
	if ttl <= maxVolatileTTL+maxVolatileTTL/100 { // a detached hold is stored with a margin for clock drift
		return nil
	}
	s, err := n.settingsFor(ctx, key)
	if err != nil || !s.volatile {
		return err
	}
	return fmt.Errorf("%w: a restart could give the lock a second holder, because the server has no append-only file and the hold "+
		"would outlast its longest safe TTL of %v: %s, shorten the TTL or the detached hold, or %s",
		recipes.ErrInvalid, maxVolatileTTL, setAppendOnly, backendurl.AcceptAdvice(riskRestart))
}

// refuseVolatile returns an error if a restart would lose a key. Waiting replaces only data that ends with its holder.
func (n *node) refuseVolatile(ctx context.Context, key string) error {
	s, err := n.settingsFor(ctx, key)
	if err != nil || !s.volatile {
		return err
	}
	return fmt.Errorf("%w: a restart would lose this data, because the server has no append-only file: %s, or %s",
		recipes.ErrInvalid, setAppendOnly, backendurl.AcceptAdvice(riskRestart))
}

// checkHolder returns an error unless the server that stores a key can keep a new holder with this TTL. It reports, once, if
// that holder has to wait after a restart.
func (n *node) checkHolder(ctx context.Context, key string, ttl time.Duration) error {
	if err := n.refuseEviction(ctx, key); err != nil {
		return err
	}
	if err := n.checkTTL(ctx, key, ttl); err != nil {
		return err
	}
	s, err := n.settingsFor(ctx, key)
	if err != nil || !s.volatile || n.warn == nil {
		return err
	}
	if left := restartWait - s.uptime - time.Since(s.readAt); left > 0 {
		n.safety.restartWarning.Do(func() { n.warn(restartError(left).Error()) })
	}
	return nil
}
