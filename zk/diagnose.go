package zk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/internal/connect/tlsconfig"
	"github.com/lockctl/lockctl/recipes/driver"
)

const (
	connectionsPerClient = 3
	maxCommandReply      = 4 << 20 // in bytes
)

// Diagnose implements "lockctl doctor", and is not intended for other programs. It opens a session on each server, and
// leaves no node behind; see leaderTime for its only write.
func Diagnose(ctx context.Context, url string, r *checkup.Report) error {
	u, o, err := resolveURL(url, &Options{TTL: r.TTL, MaxTTL: r.MaxTTL, Warn: r.Warn})
	if err != nil {
		return err
	}
	r.Start("zookeeper", o.TTL)
	o.TTL = max(o.TTL, o.MaxTTL) // the servers must grant the maximum of an adaptive TTL too
	d := &diagnosis{report: r, options: o, members: make([]*memberState, len(u.Servers)), pace: newPace()}
	if err := r.Each(ctx, u.Servers, d.checkMember); err != nil {
		return err
	}
	d.checkMembership(ctx, u.Servers)
	return nil
}

// A diagnosis is the state of one call of Diagnose.
type diagnosis struct {
	report  *checkup.Report
	options Options
	members []*memberState // by position in the URL; nil for an unreachable server
	shared  sync.Once      // runs the checks that any server can answer
	pace    *pace
}

// A memberState is what one server has reported about its ensemble.
type memberState struct {
	voters   []string // the sorted lines of the configuration; empty for a standalone server
	self     string   // the server's ID, or "" unless it is one of the voters
	observer string   // the server's ID, or "" unless it is an observer
	err      error    // why the other fields are unknown
}

func (d *diagnosis) checkMember(ctx context.Context, m *checkup.Member) error {
	o, servers := d.options, []string{m.Addr}
	if o.tls != nil {
		o.tls = tlsconfig.Fixed(m.WatchTLS(o.tls.Config()))
	}
	s, start, a := newStore(nil, servers, o), time.Now(), admin{m, o.tls}
	client, z, err := d.connect(ctx, a, s, o)
	if errors.Is(err, gozk.ErrNoAuth) {
		d.shared.Do(func() { d.report.Denied("READ on " + o.Root) })
	}
	if err != nil {
		return d.options.tls.Explain(err)
	}
	defer client.Close()
	state := z.readMembership(ctx)
	d.members[m.Index] = state
	granted := z.conn.transport.SessionTimeout()
	if granted < o.TTL.Truncate(time.Millisecond) {
		m.Add(checkup.SessionTimeout, checkup.Warning, fmt.Sprintf("raise maxSessionTimeout, or lower the TTL or the top of its range to %v", granted),
			"the server grants a session timeout of %v instead of the TTL (%v)", granted, o.TTL)
	} else {
		m.OK(checkup.SessionTimeout, "the server grants a session timeout of %v", granted)
	}
	if o.TTL > d.report.TTL {
		granted = min(granted, d.report.TTL) // an adaptive TTL is usually at its minimum when a failover starts
	}
	a.checkVersion(ctx)
	a.checkSettings(ctx, granted, len(state.voters) > 1)
	a.checkClock(ctx, z, start)
	d.shared.Do(func() {
		z.checkPermissions(ctx, d.report, o)
		z.checkQuotas(ctx, d.report)
	})
	return nil
}

func (z *zkSession) readMembership(ctx context.Context) *memberState {
	config, err := call(ctx, z, func() ([]byte, error) {
		data, _, err := z.conn.lib.Get("/zookeeper/config")
		return data, err
	})
	state := &memberState{err: ignoreNoNode(opError("read", "/zookeeper/config", err))}
	for line := range strings.Lines(string(config)) {
		self := &state.observer
		if strings.HasPrefix(line, "server.") && !strings.Contains(line, ":observer") {
			state.voters, self = append(state.voters, strings.TrimSpace(line)), &state.self
		}
		var id int64 // a session ID starts with the low byte of the ID of the server that created the session
		if _, err := fmt.Sscanf(line, "server.%d=", &id); err == nil && id&0xff == z.conn.lib.SessionID()>>56&0xff {
			*self = strconv.FormatInt(id, 10)
		}
	}
	slices.Sort(state.voters)
	return state
}

// checkMembership checks that the servers that have responded form one ensemble, and then its size.
func (d *diagnosis) checkMembership(ctx context.Context, servers []string) {
	var reached []*memberState
	compared := make([]string, len(servers))
	for i, state := range d.members {
		if state != nil {
			reached, compared[i] = append(reached, state), servers[i]
		}
	}
	if len(reached) > 1 {
		ctx, cancel := context.WithTimeout(ctx, maxClientTimeout)
		defer cancel()
		s := newStore(nil, nil, d.options)
		defer func() { _ = s.Close() }() // it fails only for a connection passed to Open
		ensembles, err := s.nameEnsembles(ctx, compared)
		if err != nil {
			d.report.Unknown(checkup.MixedClusters, err, "")
		} else if !d.report.SameCluster(servers, ensembles) {
			return
		}
	}
	if i := slices.IndexFunc(reached, func(s *memberState) bool { return s.err != nil }); i >= 0 {
		d.report.Unknown(checkup.SingleMember, reached[i].err, "")
		return
	}
	d.checkVoters(reached, len(servers)-len(reached))
}

// checkVoters checks that the ensemble and the URL can lose a server. Clients may be meant to use only observers.
func (d *diagnosis) checkVoters(reached []*memberState, unreachable int) {
	voters, active := max(len(reached[0].voters), 1), countDistinct(reached, func(s *memberState) string { return s.self })
	observers := countDistinct(reached, func(s *memberState) string { return s.observer })
	if active > 0 || observers < 2 || voters < 3 {
		d.report.CheckVoters(voters, active, unreachable)
		return
	}
	d.report.OK(checkup.UnlistedMembers, "the URL lists %d observers", observers)
	d.report.Unverified(checkup.SingleMember, "also run the check with a URL that lists the voting members",
		"the ensemble has %d voting members, but the URL leads only to observers", voters)
}

// countDistinct returns the number of distinct IDs among the servers, other than "".
func countDistinct(servers []*memberState, id func(*memberState) string) int {
	ids := map[string]bool{}
	for _, s := range servers {
		if id(s) != "" {
			ids[id(s)] = true
		}
	}
	return len(ids)
}

// An admin sends four-letter commands to one server.
type admin struct {
	*checkup.Member
	tls *tlsconfig.Loader // nil without TLS
}

func (a admin) run(ctx context.Context, command string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, minClientTimeout)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", a.Addr)
	if err == nil && a.tls != nil {
		conn, err = a.tls.Handshake(ctx, conn, a.Addr)
	}
	if err != nil {
		return "", err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })() // interrupts the I/O below
	if _, err := io.WriteString(conn, command); err != nil {
		return "", err
	}
	reply, err := io.ReadAll(io.LimitReader(conn, maxCommandReply))
	switch {
	case strings.HasPrefix(string(reply), command+" is not executed"):
		return "", reach.Denied(driver.ErrDenied, "the server does not allow the command "+command)
	case len(reply) == 0:
		return "", fmt.Errorf("the server did not answer the command %s; it may have reached maxClientCnxns", command)
	}
	return string(reply), err
}

// unknown records that a check could not run because a command has failed.
func (a admin) unknown(id checkup.ID, command string, err error) {
	remedy := ""
	if checkup.IsDenied(err) {
		remedy = "add " + command + " to 4lw.commands.whitelist"
	}
	a.Unknown(id, err, remedy)
}

// field returns the rest of the line of a reply that starts with prefix, or "".
func field(reply, prefix string) string {
	for line := range strings.Lines(reply) {
		if value, ok := strings.CutPrefix(line, prefix); ok {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

func (a admin) checkVersion(ctx context.Context) {
	if reply, err := a.run(ctx, "srvr"); err != nil {
		a.unknown(checkup.Version, "srvr", err)
	} else {
		a.CheckVersion(checkup.Version, "ZooKeeper", field(reply, "Zookeeper version:"))
	}
}

// checkSettings checks the limit on connections and, in an ensemble, the time to replace a silent leader.
func (a admin) checkSettings(ctx context.Context, granted time.Duration, ensemble bool) {
	conf, confErr := a.run(ctx, "conf")
	if checkup.IsDenied(confErr) { // the default
		const remedy = "check zoo.cfg yourself, or add conf to 4lw.commands.whitelist if every client may read the server's settings"
		a.Unverified(checkup.ConnectionLimit, remedy, "the server does not reveal maxClientCnxns, which is 60 per host by default")
		if ensemble {
			a.Unverified(checkup.FailoverTime, remedy,
				"the server does not reveal tickTime and syncLimit; with the usual 2000 and 5, the TTL (%v) must be at least 33s to outlast a failover", granted)
		}
		return
	}
	setting := func(name string) (int64, error) {
		n, err := strconv.ParseInt(field(conf, name+"="), 10, 32)
		if err != nil && confErr == nil {
			return 0, errors.New("the server does not report " + name)
		}
		return n, confErr
	}
	if limit, err := setting("maxClientCnxns"); err != nil {
		a.Unknown(checkup.ConnectionLimit, err, "")
	} else {
		a.checkConnections(ctx, limit)
	}
	if !ensemble {
		return
	}
	tick, tickErr := setting("tickTime")
	ticks, err := setting("syncLimit")
	if err != nil || tickErr != nil {
		a.Unknown(checkup.FailoverTime, cmp.Or(err, tickErr), "")
		return
	}
	outage := time.Duration(tick*ticks)*time.Millisecond + time.Second // a holder survives a third of its session timeout
	a.CheckFailover(granted, 3*outage, fmt.Sprintf("replacing a silent leader takes about %v", outage), "syncLimit")
}

// checkConnections checks the limit on connections per host. The server's total usually settles that. It never recommends
// allowing cons, which reveals every session's ID to unauthenticated clients.
func (a admin) checkConnections(ctx context.Context, perHost int64) {
	limit := checkup.Limit{Setting: "maxClientCnxns", Max: perHost}
	reply, err := a.run(ctx, "srvr")
	if err == nil {
		limit.Used, err = strconv.ParseInt(field(reply, "Connections:"), 10, 64)
	}
	if err != nil && perHost > 0 {
		a.unknown(checkup.ConnectionLimit, "srvr", err)
		return
	}
	if total := limit.Used; limit.Tight(connectionsPerClient) {
		limit.Used, err = a.busiestHost(ctx)
		switch {
		case checkup.IsDenied(err):
			a.Unverified(checkup.ConnectionLimit, "count each host's connections on the server, or raise maxClientCnxns",
				"the server has %d connections and allows %d per host, but does not reveal their hosts", total, perHost)
			return
		case err != nil:
			a.Unknown(checkup.ConnectionLimit, err, "")
			return
		}
	}
	a.CheckConnections(connectionsPerClient, limit)
}

// busiestHost returns the largest number of connections that one host has.
func (a admin) busiestHost(ctx context.Context) (most int64, err error) {
	reply, err := a.run(ctx, "cons")
	hosts := map[string]int64{}
	for line := range strings.Lines(reply) { // as in " /10.0.0.1:4242[1](queued=0,…)"
		address, _, _ := strings.Cut(line, "(")
		if end := strings.LastIndex(address, ":"); end >= 0 {
			hosts[address[:end]]++
			most = max(most, hosts[address[:end]])
		}
	}
	return most, err
}
