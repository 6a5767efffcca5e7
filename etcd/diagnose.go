package etcd

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/internal/connect/tlsconfig"
)

const (
	// A cluster should have been compacted once by firstCompaction revisions, and never retain maxRetained.
	firstCompaction = 10_000
	maxRetained     = 1_000_000

	// failoverTTL is the TTL that outlasts an election of 2 s. A holder survives an outage of a third of the TTL.
	failoverTTL = 6 * time.Second

	localReadTimeout = time.Second

	maxMetricsSize = 16 << 20 // in bytes
	freeSpace      = "compact etcd and defragment each member while it is not the leader, or raise --quota-backend-bytes"
)

// Diagnose implements "lockctl doctor", and is not intended for other programs. It changes no key.
func Diagnose(ctx context.Context, url string, r *checkup.Report) error {
	u, o, err := resolveURL(url, &Options{TTL: r.TTL, FailFast: true, Warn: r.Warn})
	if err != nil {
		return err
	}
	r.Start("etcd", o.TTL)
	d := &diagnosis{report: r, options: o, members: make([]memberState, len(u.Servers))}
	if err := r.Each(ctx, u.Servers, d.checkMember); err != nil {
		return err
	}
	d.checkMembership(u.Servers)
	return nil
}

// A diagnosis is the state of one call of Diagnose.
type diagnosis struct {
	report  *checkup.Report
	options Options
	members []memberState // by position in the URL
	shared  sync.Once     // runs the checks that any member can answer
}

// A memberState is what one member has reported about its cluster.
type memberState struct {
	header  *pb.ResponseHeader // nil if the member is unreachable
	cluster string             // see readClusterID; "" if unknown, or if there is nothing to compare
	voters  int
	votes   bool  // the member is not a learner
	proxy   bool  // the server is a gRPC proxy, which hides the members
	err     error // why voters is unknown
}

func (d *diagnosis) checkMember(ctx context.Context, m *checkup.Member) error {
	o, servers := d.options, []string{m.Addr}
	if o.tls != nil {
		o.tls = tlsconfig.Fixed(m.WatchTLS(o.tls.Config()))
	}
	s := newStore(o)
	client, err := open(ctx, s, o, reach.Service{Servers: servers, TLS: o.tls != nil, TLSParam: "tls=true"})
	if errors.Is(err, rpctypes.ErrPermissionDenied) {
		d.shared.Do(func() { d.report.Denied("read on " + o.Root + "/") })
	}
	if err != nil && isLearner(s.lastRequestError()) {
		return checkup.WithRemedy(fmt.Errorf("%s is a learner, which clients skip", m.Addr), `run "etcdctl member promote" once it has caught up`)
	}
	if errors.Is(err, context.DeadlineExceeded) && servesLocalReads(ctx, servers, o) {
		return checkup.Lagging(fmt.Errorf("the etcd member at %s lags behind its cluster: it answers local reads, but quorum requests time out", m.Addr))
	}
	if err != nil {
		return d.options.tls.Explain(err)
	}
	defer client.Close()
	local, err := s.api().Get(ctx, s.root+"/", clientv3.WithCountOnly(), clientv3.WithSerializable())
	if err != nil {
		return reach.Service{Protocol: reach.Etcd, Servers: servers}.WrapError(s.mapError(err))
	}
	state := &d.members[m.Index]
	state.header = local.Header
	state.voters, state.votes, state.err = s.countVoters(ctx, local.Header.MemberId)
	state.proxy = s.checkProxy(ctx)
	if len(d.members) > 1 {
		state.cluster, err = readClusterID(ctx, s.client.ActiveConnection())
		if err != nil {
			m.Unknown(checkup.MixedClusters, s.mapError(err), "")
		}
	}
	s.checkStatus(ctx, m, local.Header.MemberId, o.tls)
	d.shared.Do(func() {
		s.checkPermissions(ctx, d.report)
		s.checkCompaction(ctx, d.report, local.Header.Revision)
	})
	return nil
}

// servesLocalReads reports whether a member knows of a leader, and answers a read from its own state.
func servesLocalReads(ctx context.Context, servers []string, o Options) bool {
	o.User, o.Password = "", "" // logging in needs a current member, and a denial is an answer too
	s := newStore(o)
	if err := s.createClient(servers, o); err != nil {
		return false
	}
	defer func() { _ = s.Close() }() // the result is known by then
	ctx, cancel := context.WithTimeout(clientv3.WithRequireLeader(ctx), localReadTimeout)
	defer cancel()
	_, err := s.client.Get(ctx, s.root+"/", clientv3.WithCountOnly(), clientv3.WithSerializable())
	return err == nil || isAny(err, rpctypes.ErrUserEmpty, rpctypes.ErrPermissionDenied)
}

// countVoters returns the number of voting members, and whether the member with the given ID is one of them.
func (s *store) countVoters(ctx context.Context, id uint64) (count int, votes bool, err error) {
	list, err := s.client.MemberList(ctx)
	if err != nil {
		return 0, false, s.mapError(err)
	}
	voters := slices.DeleteFunc(list.Members, (*pb.Member).GetIsLearner)
	return len(voters), slices.ContainsFunc(voters, func(m *pb.Member) bool { return m.ID == id }), nil
}

// checkMembership compares the members' answers.
func (d *diagnosis) checkMembership(servers []string) {
	clusters, distinct := make([]string, len(servers)), map[uint64]bool{}
	var best memberState
	unreachable := 0
	for i, state := range d.members {
		if state.header == nil {
			unreachable++
			continue
		}
		clusters[i] = state.cluster
		if state.votes {
			distinct[state.header.MemberId] = true
		}
		if best.voters == 0 {
			best = state
		}
	}
	switch {
	case !d.report.SameCluster(servers, clusters):
	case best.proxy:
		d.report.Unverified(checkup.SingleMember, "also run the check with a URL that lists the members", "the URL leads to a gRPC proxy")
		d.report.CheckFailover(d.report.TTL, minProxyTTL, "an election takes up to 2s, and a renewal through the proxy is only accurate to 1s", "")
	case best.err != nil:
		d.report.Unknown(checkup.SingleMember, best.err, "")
	default:
		d.report.CheckVoters(best.voters, len(distinct), unreachable)
		if best.voters > 1 {
			d.report.CheckFailover(d.report.TTL, failoverTTL, "an election takes up to 2s with default settings", "")
		}
	}
}

// checkStatus checks one member's version, size and alarms.
func (s *store) checkStatus(ctx context.Context, m *checkup.Member, id uint64, secure *tlsconfig.Loader) {
	quota, metricsErr := readQuotaMetric(ctx, m, secure)
	if errors.Is(metricsErr, errNoHTTP) && !s.observePeerClock(ctx, m, id) {
		m.Unknown(checkup.ClockSkew, metricsErr, "let clients use HTTP on the client port or the peer port, or check the clock yourself")
	}
	status, err := pb.NewMaintenanceClient(s.client.ActiveConnection()).Status(ctx, &pb.StatusRequest{})
	if err != nil {
		for _, check := range []checkup.ID{checkup.Version, checkup.Quota, checkup.Corruption} {
			m.Unknown(check, s.mapError(err), "")
		}
		return
	}
	m.CheckVersion(checkup.Version, "etcd", status.Version)
	alarms := strings.Join(status.Errors, " ")
	if strings.Contains(alarms, pb.AlarmType_CORRUPT.String()) {
		m.Add(checkup.Corruption, checkup.Critical, `replace the member that "etcdctl alarm list" names, and run "etcdctl alarm disarm"`,
			"etcd has raised its CORRUPT alarm, because the members' data differs")
	} else {
		m.OK(checkup.Corruption, "etcd has not raised its CORRUPT alarm")
	}
	if status.DbSizeQuota > 0 { // since etcd 3.6
		quota, metricsErr = status.DbSizeQuota, nil
	}
	switch {
	case strings.Contains(alarms, pb.AlarmType_NOSPACE.String()):
		m.Add(checkup.Quota, checkup.Critical, freeSpace+`; then run "etcdctl alarm disarm"`, "etcd has raised its NOSPACE alarm, and refuses new locks")
	case metricsErr != nil:
		m.Unknown(checkup.Quota, metricsErr, "serve /metrics on the client port, or upgrade to etcd 3.6 or later")
	case quota <= 0:
		m.OK(checkup.Quota, "the quota is disabled")
	default:
		m.CheckQuota("--quota-backend-bytes", status.DbSize, quota, freeSpace)
	}
}

// observePeerClock reads the clock of the member with the given ID from its peer port, and reports whether that has worked.
func (s *store) observePeerClock(ctx context.Context, m *checkup.Member, id uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, s.requestTimeout)
	defer cancel()
	peers := slices.DeleteFunc(s.listPeers(ctx), func(p peerPort) bool { return p.member != id })
	sent := time.Now()
	date := firstDate(ctx, peers, func(ctx context.Context, p peerPort) (time.Time, bool) { return p.readDate(ctx, s.tls) })
	if !date.IsZero() {
		m.ObserveClock(sent, date, time.Second)
	}
	return !date.IsZero()
}

// errNoHTTP means that a member's client port has not answered an HTTP request.
var errNoHTTP = errors.New("read /metrics")

// readQuotaMetric returns the quota in bytes from the member's HTTP endpoint, which also shows the member's clock.
func readQuotaMetric(ctx context.Context, m *checkup.Member, secure *tlsconfig.Loader) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	transport, base := memberHTTP(m.Addr, secure)
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, base+"/metrics", nil)
	if err != nil {
		return 0, err
	}
	response, err := m.WatchHTTP(transport).RoundTrip(request)
	if err != nil {
		return 0, fmt.Errorf("%w: %w", errNoHTTP, err)
	}
	defer response.Body.Close()
	for lines := bufio.NewScanner(io.LimitReader(response.Body, maxMetricsSize)); lines.Scan(); {
		if text, ok := strings.CutPrefix(lines.Text(), "etcd_server_quota_backend_bytes "); ok {
			quota, err := strconv.ParseFloat(text, 64)
			return int64(quota), err
		}
	}
	return 0, fmt.Errorf("/metrics does not report the quota (%s)", response.Status)
}

// checkCompaction checks how much history etcd retains. etcd does not report its settings for compaction.
func (s *store) checkCompaction(ctx context.Context, r *checkup.Report, revision int64) {
	const remedy = "start etcd with --auto-compaction-retention=10m, or compact it regularly"
	retains := func(old int64) (bool, error) {
		_, err := s.api().Get(ctx, s.root+"/", clientv3.WithCountOnly(), clientv3.WithRev(old))
		if errors.Is(err, rpctypes.ErrCompacted) {
			return false, nil
		}
		return err == nil, s.mapError(err)
	}
	all, err := retains(1)
	many := false
	if err == nil && !all && revision > maxRetained {
		many, err = retains(revision - maxRetained)
	}
	switch {
	case err != nil:
		r.Unknown(checkup.Compaction, err, "")
	case all && revision >= firstCompaction:
		r.Add(checkup.Compaction, checkup.Warning, remedy, "etcd has never been compacted in %d revisions, so busy locks slow down and the quota fills up", revision)
	case all:
		r.Add(checkup.Compaction, checkup.Info, remedy, "etcd has never been compacted; at revision %d, it is too early to tell whether compaction is enabled", revision)
	case many:
		r.Add(checkup.Compaction, checkup.Warning, remedy, "etcd retains more than %d revisions, so busy locks slow down and the quota fills up", maxRetained)
	default:
		r.OK(checkup.Compaction, "etcd has been compacted, and retains fewer than %d revisions", maxRetained)
	}
}
