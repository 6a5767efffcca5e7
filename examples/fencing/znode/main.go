// Command znode writes a znode while it holds a lock in the same ZooKeeper ensemble. ZooKeeper
// rejects a write from a former holder.
package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/examples/fencing/internal/demo"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/zk"
)

func main() { demo.Main("znode", run) }

func run(ctx context.Context, p *demo.Program) error {
	servers := p.String("servers", demo.Env("ZOOKEEPER_SERVERS", "127.0.0.1:2181"), "comma-separated ZooKeeper `addresses`")
	ttl := p.Duration("ttl", 10*time.Second, "time until the lock expires after its holder stops responding")
	stored := p.Bool("stored", false, "check a token stored in the znode instead of using a guard")
	path := p.String("path", "/report-daily", "`path` of the znode to write")
	p.Parse()
	conn, _, err := gozk.Connect(strings.Split(*servers, ","), *ttl, gozk.WithLogger(nopLogger{}))
	if err != nil {
		return err
	}
	defer conn.Close()
	client, err := zk.Dial(ctx, "zk://"+*servers, &zk.Options{TTL: *ttl})
	if err != nil {
		return err
	}
	defer client.Close()
	mutex, err := client.Mutex(p.Lock, nil)
	if err != nil {
		return err
	}
	return mutex.Do(ctx, func(ctx context.Context, hold *recipes.Hold) error {
		version, err := versionOf(ctx, conn, *path)
		if err != nil {
			return err
		}
		writeCtx, err := p.Pause(hold)
		if err != nil {
			return err
		}
		err = withRetry(writeCtx, func() error {
			if *stored {
				return Write(conn, hold.Token(), *path, p.Value)
			}
			return WriteHeld(conn, hold, *path, p.Value, version)
		})
		if err != nil {
			return err
		}
		fmt.Printf("znode %s is now %q\n", *path, p.Value)
		return nil
	})
}

// versionOf returns the version of a znode's data. It creates the znode if necessary.
func versionOf(ctx context.Context, conn *gozk.Conn, path string) (version int32, err error) {
	err = withRetry(ctx, func() error {
		_, err := conn.Create(path, nil, gozk.FlagPersistent, gozk.WorldACL(gozk.PermAll))
		if err != nil && !errors.Is(err, gozk.ErrNodeExists) {
			return err
		}
		if _, err := conn.Sync(path); err != nil { // catch up with writes by earlier holders
			return err
		}
		_, stat, err := conn.Exists(path)
		if err == nil {
			version = stat.Version
		}
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("create znode %s: %w", path, err)
	}
	return version, nil
}

// withRetry retries a request after a connection error, which is common after a pause. The ZooKeeper
// library reconnects automatically. The first attempt may have succeeded, so a retry can fail
// with gozk.ErrBadVersion because of its own earlier write.
func withRetry(ctx context.Context, request func() error) error {
	for {
		err := request()
		if !isConnectionError(err) {
			return err
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return errors.Join(err, context.Cause(ctx))
		}
	}
}

// isConnectionError reports whether err is a connection error rather than a response from the server.
func isConnectionError(err error) bool {
	var netErr net.Error
	return errors.As(err, &netErr) || errors.Is(err, gozk.ErrConnectionClosed) ||
		errors.Is(err, gozk.ErrSessionExpired) || errors.Is(err, gozk.ErrNoServer)
}

// nopLogger discards the ZooKeeper library's log output. Errors are returned to the caller instead.
type nopLogger struct{}

func (nopLogger) Printf(string, ...any) {}
