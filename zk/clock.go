package zk

import (
	"context"
	"errors"
	"path"
	"time"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/recipes/driver"
)

var _ driver.Clock = (*store)(nil)

// ReadClock implements driver.Clock. It costs one commit.
func (s *store) ReadClock(ctx context.Context) (now time.Time, err error) {
	err = s.withConnectTimeout(ctx, func(ctx context.Context) error {
		return retryUntilReply(ctx, func() error {
			z, err := s.zkSession(ctx, false)
			if err == nil {
				now, err = z.leaderTime(ctx)
			}
			return asInterrupted(err)
		})
	})
	if errors.Is(err, driver.ErrDenied) || isRefused(err) {
		return time.Time{}, nil
	}
	return now, err
}

// leaderTime reads the leader's clock from the modification time of a node. One transaction creates and deletes that node, so no
// read ever finds it. Its parent is the root or, before the first lock, the root's nearest ancestor.
func (z *zkSession) leaderTime(ctx context.Context) (time.Time, error) {
	for dir := z.root; ; dir = path.Dir(dir) {
		node := path.Join(dir, "Clock") // space names are lowercase
		results, err := call(ctx, z, func() ([]gozk.MultiResponse, error) {
			return z.conn.lib.Multi(
				&gozk.CreateRequest{Path: node, Acl: gozk.WorldACL(gozk.PermAll)},
				&gozk.SetDataRequest{Path: node, Version: anyVersion},
				&gozk.DeleteRequest{Path: node, Version: anyVersion})
		})
		if err == nil {
			return time.UnixMilli(results[1].Stat.Mtime), nil
		}
		if !errors.Is(err, gozk.ErrNoNode) || dir == "/" {
			return time.Time{}, opError("create a node in", dir, err)
		}
	}
}
