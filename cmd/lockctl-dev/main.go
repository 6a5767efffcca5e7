// Command lockctl-dev is lockctl with an embedded etcd server, for local development. It accepts the same
// arguments as lockctl and is started by "lockctl dev".
package main

import (
	"context"
	"os"

	"github.com/lockctl/lockctl/cmd/internal/cli"
	"github.com/lockctl/lockctl/cmd/internal/serve"
	"github.com/lockctl/lockctl/internal/server/etcdserver"
)

func main() {
	p := cli.FromOS()
	p.StartServer = startServer
	os.Exit(cli.Main(context.Background(), p))
}

func startServer(ctx context.Context, o serve.ServerOptions) (serve.Server, error) {
	return etcdserver.Start(ctx, etcdserver.Options{Dir: o.Dir, Listen: o.Listen, LogFile: o.LogFile, Retention: o.History})
}
