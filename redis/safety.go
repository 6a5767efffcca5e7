package redis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// Redis can forget a held lock in three ways: eviction, a restart and a failover. This file reads which of them apply to a
// server, and refuses the first. restart.go and confirm.go handle the others.

// The risks that Options.Accept can name.
const (
	riskEviction = "eviction"
	riskRestart  = "restart"
	riskFailover = "failover"
)

var allRisks = []string{riskEviction, riskRestart, riskFailover}

// settingsMaxAge is how long a client relies on the settings that it has read.
const settingsMaxAge = 10 * time.Second

// settings describes the risks of one server that the client does not accept.
type settings struct {
	evicts     string        // the maxmemory-policy, if the server can evict keys
	volatile   bool          // a restart loses data
	replicated bool          // a replica is online
	uptime     time.Duration // at readAt
	readAt     time.Time
}

// safety is a node's state for the checks of its servers.
type safety struct {
	accepts        func(risk string) bool
	servers        sync.Map // *settingsCache by *redis.Client
	restartWarning sync.Once
	replicaWarning sync.Once
}

type settingsCache struct {
	reading chan struct{} // a cancelable mutex, so that a burst of requests shares one INFO
	latest  atomic.Pointer[settings]
}

func (c *settingsCache) fresh() *settings {
	if s := c.latest.Load(); s != nil && time.Since(s.readAt) < settingsMaxAge {
		return s
	}
	return nil
}

func (n *node) cacheOf(server *redis.Client) *settingsCache {
	cache, ok := n.safety.servers.Load(server)
	if !ok {
		cache, _ = n.safety.servers.LoadOrStore(server, &settingsCache{reading: make(chan struct{}, 1)})
	}
	return cache.(*settingsCache) //nolint:forcetypeassert // the map has no other values
}

// settingsFor returns the settings of the server that stores a key.
func (n *node) settingsFor(ctx context.Context, key string) (*settings, error) {
	server, single := n.client.(*redis.Client)
	if single {
		if s := n.cacheOf(server).fresh(); s != nil {
			return s, nil
		}
	}
	s, err := call(ctx, n, func(ctx context.Context) (_ *settings, err error) {
		server := server
		if cluster, ok := n.client.(*redis.ClusterClient); ok {
			if server, err = cluster.MasterForKey(ctx, key); err != nil {
				return nil, err
			}
		}
		return n.refresh(ctx, server)
	})
	n.reloadSlotsAfterFailure(err)
	return s, err
}

// refresh reads a server's settings, unless another request just has.
func (n *node) refresh(ctx context.Context, server *redis.Client) (*settings, error) {
	cache := n.cacheOf(server)
	if s := cache.fresh(); s != nil {
		return s, nil
	}
	select {
	case cache.reading <- struct{}{}:
		defer func() { <-cache.reading }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if s := cache.fresh(); s != nil {
		return s, nil
	}
	s, err := n.readSettings(ctx, server)
	if err == nil {
		cache.latest.Store(s)
	}
	return s, err
}

func (n *node) readSettings(ctx context.Context, server *redis.Client) (*settings, error) {
	s, accepts := &settings{readAt: time.Now()}, n.safety.accepts
	if accepts(riskEviction) && accepts(riskRestart) && accepts(riskFailover) {
		return s, nil
	}
	info, err := readInfo(ctx, server)
	if err != nil {
		return nil, explainUnchecked(err, "INFO", "whether the server can lose held locks", allRisks...)
	}
	if info["maxmemory"] != "0" && !accepts(riskEviction) {
		s.evicts = evicts(info)
	}
	seconds, _ := strconv.Atoi(info["uptime_in_seconds"]) // only a warning depends on it
	s.volatile, s.uptime = info["aof_enabled"] == "0" && !accepts(riskRestart), time.Duration(seconds)*time.Second
	// A cluster's master stops serving by itself when it is partitioned.
	s.replicated = hasOnlineReplica(info) && info["cluster_enabled"] != "1" && !accepts(riskFailover)
	if s.replicated {
		err = explainUnchecked(server.Wait(ctx, 0, time.Millisecond).Err(), "WAIT", "whether a replica has a lock", riskFailover)
	}
	return s, err
}

// explainUnchecked adds the remedies to the error of a command that the user may not run, or that the server lacks.
func explainUnchecked(err error, command, question string, risks ...string) error {
	if !redis.HasErrorPrefix(err, "NOPERM") && !redis.HasErrorPrefix(err, "unknown command") {
		return err
	}
	return reach.Denied(errors.New(err.Error()), fmt.Sprintf("cannot check %s without the %s command: allow it (+%s), or %s",
		question, command, strings.ToLower(command), backendurl.AcceptAdvice(risks...)))
}

// evictionProblem is a format whose argument is the policy.
const evictionProblem = "the server can evict held locks and queues when it runs out of memory, because its maxmemory-policy is %s"

// refuseEviction returns an error if the server that stores a key can evict it.
func (n *node) refuseEviction(ctx context.Context, key string) error {
	s, err := n.settingsFor(ctx, key)
	if err != nil || s.evicts == "" {
		return err
	}
	return fmt.Errorf("%w: "+evictionProblem+": set it to noeviction, use another server, or %s",
		recipes.ErrInvalid, s.evicts, backendurl.AcceptAdvice(riskEviction))
}

// checkWrite refuses an entry or a value that the server could lose.
func (o *ops) checkWrite(ctx context.Context, space string) error {
	switch space {
	case driver.SpaceRate, driver.SpaceRefused, driver.SpaceAct: // rate limiters, and their audit entries, can live with a loss
		return nil
	case driver.SpaceOnce, // whose operation must not start if its result cannot be kept
		driver.SpaceResult, driver.SpaceRecord, driver.SpaceRetention, driver.SpaceItem, driver.SpaceJob, driver.SpaceJobControl,
		driver.SpaceFreeze, driver.SpaceBuild, driver.SpaceRegister, driver.SpaceCounter, driver.SpaceLatch, driver.SpaceBarrier:
		if err := o.node.refuseVolatile(ctx, o.anyKey()); err != nil {
			return err
		}
	}
	return o.node.refuseEviction(ctx, o.anyKey())
}

// anyKey returns a key that is on the same server as the keys of recipes. On a cluster, the prefix has a hash tag.
func (o *ops) anyKey() string { return cmp.Or(o.node.layout.prefix, defaultTag) }

// evicts returns the maxmemory-policy in the result of readInfo, or "" if it is noeviction.
func evicts(info map[string]string) string {
	if policy := info["maxmemory_policy"]; policy != "noeviction" {
		return policy
	}
	return ""
}

// readInfo returns the fields of INFO.
func readInfo(ctx context.Context, server redis.Cmdable, sections ...string) (map[string]string, error) {
	text, err := server.Info(ctx, sections...).Result()
	fields := map[string]string{}
	for line := range strings.Lines(text) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), ":"); ok {
			fields[name] = value
		}
	}
	return fields, err
}
