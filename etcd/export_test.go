package etcd

import (
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/recipes/driver"
)

// NewStore gives tests the engine without the recipes, over the test's own etcd
// client.
func NewStore(client *clientv3.Client, root string, ttl, requestTimeout time.Duration) driver.Store {
	s := newStore(Options{Root: root, TTL: ttl})
	s.client, s.requestTimeout = client, requestTimeout
	return s
}

// ReplayAtMost has a store of NewStore tell of so many revisions of the past.
func ReplayAtMost(s driver.Store, revisions uint64) { s.(*store).longestReplay = revisions }

// TakeTurnsWithin has sessions of a store of NewStore take turns, however busy the machine is.
func TakeTurnsWithin(s driver.Store, turnTime time.Duration) { s.(*store).turnTime = turnTime }

// HearWithin has waiters of a store of NewStore wait so long to be told that they are the first.
func HearWithin(s driver.Store, tellTime time.Duration) { s.(*store).tellTime = tellTime }
