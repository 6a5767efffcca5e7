package zk

import (
	"cmp"
	"context"
	"errors"
	"sync"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/recipes/driver"
)

var (
	_ driver.Verifier        = (*session)(nil)
	_ driver.RemovalReporter = (*session)(nil)
)

// OnRemoval implements driver.RemovalReporter.
func (s *session) OnRemoval(report func(driver.Entry)) { s.reportRemoval = report }

// Verify implements driver.Verifier with concurrent requests. With Dial, it sets a data watch on each node, so a long
// hold costs one read however long it lasts, and one more after each update.
func (s *session) Verify(ctx context.Context, own []driver.Entry) ([]bool, error) {
	gone, errs := make([]bool, len(own)), make([]error, len(own))
	var reads sync.WaitGroup
	for i, e := range own {
		reads.Go(func() {
			err := s.verifyNode(ctx, e)
			gone[i] = errors.Is(err, gozk.ErrNoNode)
			if !gone[i] {
				errs[i] = err
			}
		})
	}
	reads.Wait()
	return gone, cmp.Or(errs...)
}

func (s *session) verifyNode(ctx context.Context, own driver.Entry) error {
	node := own.Handle.(*ownNode)
	if s.zk.conn.transport == nil { // a watch on a user's connection can miss its event; see connCheckInterval
		_, err := s.zk.stat(ctx, node.path)
		return err
	}
	w, _, err := s.zk.watches.set(ctx, watchData, node.path)
	if err == nil && node.verified.Swap(w) != w {
		w.use() // until it fires, at the latest when the entry leaves
		context.AfterFunc(w.ctx, func() {
			if s.reportRemoval == nil {
				return
			}
			s.zk.conn.calls.Go(func() { // a write also fires the watch
				if w.deleted.Load() || errors.Is(s.verifyNode(s.zk.ctx, own), gozk.ErrNoNode) {
					s.reportRemoval(own)
				}
			})
		})
	}
	return err
}

// Watches implements driver.Verifier.
func (s *session) Watches(own driver.Entry) bool {
	w := own.Handle.(*ownNode).verified.Load()
	return w != nil && w.ctx.Err() == nil
}
