package etcdtest

import (
	"context"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/lockctl/lockctl/internal/server/etcdserver"
	"github.com/lockctl/lockctl/internal/testing/testserver"
)

// ProgramEnv is the environment variable for the path of an etcd binary to run instead of the embedded server.
const ProgramEnv = "TEST_ETCD"

// An external is a member that runs as a separate process. Clients reach it through a relay, which applies the gRPC
// options that count and intercept requests. With TLS, they connect directly, and nothing is counted.
type external struct {
	t       testing.TB
	options *etcdserver.Options
	process *testserver.Server
	direct  string // the process's plaintext client address
	relay   *relay
}

// newExternal prepares a member that is not started yet. It fills in the addresses in o.
func newExternal(t testing.TB, program string, o *etcdserver.Options) *external {
	t.Helper()
	if o.Listen == "" {
		o.Listen = freeAddr(t)
	}
	if o.Members == nil {
		o.Name, o.Members = "lockctl", map[string]string{"lockctl": freeAddr(t)}
	}
	e := &external{t: t, options: o, direct: freeAddr(t)}
	e.process = testserver.New(t, testserver.Spec{
		Name: "etcd", Stop: syscall.SIGKILL,
		Command: func() *exec.Cmd { return exec.Command(program, e.flags()...) },
	})
	return e
}

// flags translates the options. It ignores NoSync, because early 3.4 releases cannot disable fsync.
func (e *external) flags() []string {
	o := e.options
	var members []string
	for name, addr := range o.Members {
		members = append(members, name+"=http://"+addr)
	}
	peers, clients := "http://"+o.Members[o.Name], "http://"+e.direct
	flags := []string{
		"--name", o.Name, "--data-dir", o.Dir, "--initial-cluster", strings.Join(members, ","),
		"--listen-peer-urls", peers, "--initial-advertise-peer-urls", peers, "--advertise-client-urls", clients,
		"--bcrypt-cost=4", "--quota-backend-bytes", strconv.FormatInt(o.Quota, 10),
	}
	if o.CertFile != "" {
		clients += ",https://" + o.Listen
		flags = append(flags, "--cert-file", o.CertFile, "--key-file", o.KeyFile)
	}
	if o.ClientCAFile != "" {
		flags = append(flags, "--client-cert-auth", "--trusted-ca-file", o.ClientCAFile)
	}
	if tick := o.Tick.Milliseconds(); tick > 0 {
		flags = append(flags, fmt.Sprint("--heartbeat-interval=", tick), fmt.Sprint("--election-timeout=", 10*tick))
	}
	if o.TokenTTL > 0 {
		flags = append(flags, fmt.Sprint("--auth-token-ttl=", int(o.TokenTTL.Seconds())))
	}
	return append(flags, "--listen-client-urls", clients)
}

// start starts the process, and then the relay once the cluster has a leader.
func (e *external) start(ctx context.Context) error {
	if err := e.process.Launch(); err != nil {
		return err
	}
	if err := e.process.Await(ctx, func() error { return get(e.direct, "/health", new(any)) }); err != nil {
		return err
	}
	var err error
	e.relay, err = newRelay(e.direct, e.options.GRPC)
	if err != nil || e.options.CertFile != "" {
		return err
	}
	return e.relay.listen(e.options.Listen)
}

// Kill implements member.
func (e *external) Kill() {
	e.relay.close()
	e.process.Stop(e.t)
}

// IsLeader implements member.
func (e *external) IsLeader() bool {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	status, err := pb.NewMaintenanceClient(e.relay.upstream).Status(ctx, &pb.StatusRequest{})
	return err == nil && status.Leader == status.Header.MemberId
}

// HasClusterVersion implements member. A new cluster starts at 3.0, and takes another commit to reach its members'
// version.
func (e *external) HasClusterVersion() bool {
	var v versions
	return get(e.direct, "/version", &v) == nil && strings.HasPrefix(v.Server, strings.TrimSuffix(v.Cluster, "0"))
}
