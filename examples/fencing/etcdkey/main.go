// Command etcdkey writes an etcd key while it holds a lock in the same cluster. etcd rejects
// a write from a former holder.
package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/examples/fencing/internal/demo"
	"github.com/lockctl/lockctl/recipes"
)

func main() { demo.Main("etcdkey", run) }

func run(ctx context.Context, p *demo.Program) error {
	endpoints := p.String("endpoints", demo.Env("ETCDCTL_ENDPOINTS", "127.0.0.1:23790"), "comma-separated etcd `addresses`")
	ttl := p.Duration("ttl", 10*time.Second, "time until the lock expires after its holder stops responding")
	stored := p.Bool("stored", false, "check a token stored in a companion key instead of using a guard")
	key := p.String("key", "/report/daily", "`key` to write")
	p.Parse()
	etcdClient, err := clientv3.New(clientv3.Config{
		Endpoints:         strings.Split(*endpoints, ","),
		DialKeepAliveTime: 10 * time.Second,
		Logger:            zap.NewNop(), // errors are returned
	})
	if err != nil {
		return err
	}
	defer etcdClient.Close()
	client, err := etcd.Open(ctx, etcdClient, &etcd.Options{TTL: *ttl})
	if err != nil {
		return err
	}
	defer client.Close()
	mutex, err := client.Mutex(p.Lock, nil)
	if err != nil {
		return err
	}
	return mutex.Do(ctx, func(_ context.Context, hold *recipes.Hold) error {
		writeCtx, err := p.Pause(hold)
		if err != nil {
			return err
		}
		if *stored {
			err = Write(writeCtx, etcdClient, hold.Token(), *key, p.Value)
		} else {
			err = WriteHeld(writeCtx, etcdClient, hold, *key, p.Value)
		}
		if err != nil {
			return err
		}
		fmt.Printf("key %q is now %q\n", *key, p.Value)
		return nil
	})
}
