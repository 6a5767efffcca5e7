package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/lockctl/lockctl/bench/internal/report"
	"github.com/lockctl/lockctl/internal/server/etcdserver"
	"github.com/lockctl/lockctl/internal/server/freeport"
)

// serveEtcdCommand is the internal subcommand that runs one etcd member. Servers run as separate processes so that they
// don't share a heap or a scheduler with the clients.
const serveEtcdCommand = "serve-etcd"

const startTimeout = time.Minute

// An etcdMember is the JSON argument of serveEtcdCommand.
type etcdMember struct {
	Dir, Name string
	Members   map[string]string
}

// serveEtcd starts a member, prints its client address, and runs until stdin is closed.
func serveEtcd(text string, stdin io.Reader, stdout io.Writer) error {
	var m etcdMember
	if err := json.Unmarshal([]byte(text), &m); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	server, err := etcdserver.Start(ctx, etcdserver.Options{Dir: m.Dir, Name: m.Name, Members: m.Members})
	if err != nil {
		return err
	}
	defer server.Close()
	if _, err := fmt.Fprintln(stdout, server.Addr()); err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, stdin)
	return err
}

// An etcdBackend is an etcd cluster with one process per member.
type etcdBackend struct {
	processes []*process
	endpoints []string
}

func startEtcd(_ context.Context, w *workspace, nodes int) (backend, error) {
	members := map[string]string{}
	for i := range nodes {
		addr, err := freeport.Addr()
		if err != nil {
			return nil, err
		}
		members[fmt.Sprintf("m%d", i+1)] = addr
	}
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	dir, err := w.mkdir("etcd")
	if err != nil {
		return nil, err
	}
	s := &etcdBackend{}
	for name := range members { // start them all first, because each member waits for the others
		text, err := json.Marshal(etcdMember{Dir: filepath.Join(dir, name), Name: name, Members: members})
		if err != nil {
			return nil, err
		}
		p, err := startProcess(exec.Command(self, serveEtcdCommand, string(text)))
		if err != nil {
			return nil, errors.Join(err, s.close())
		}
		s.processes = append(s.processes, p)
	}
	for _, p := range s.processes {
		addr, err := p.readLine(startTimeout)
		if err != nil {
			return nil, errors.Join(fmt.Errorf("etcd: %w", err), s.close())
		}
		s.endpoints = append(s.endpoints, addr)
	}
	return s, nil
}

func (s *etcdBackend) addrs() []string { return s.endpoints }

func (s *etcdBackend) close() error {
	var err error
	for _, p := range s.processes {
		err = errors.Join(err, p.stop())
	}
	return err
}

// etcdCounters maps each count to a metric prefix. Every member applies each commit, but only one member handles each
// of the other requests.
var etcdCounters = []struct{ what, metric string }{
	{"commits", `etcd_server_proposals_applied_total `},
	{"reads", `grpc_server_msg_received_total{grpc_method="Range",`},
	{"watch requests", `grpc_server_msg_received_total{grpc_method="Watch",`},
	{"watch replies", `grpc_server_msg_sent_total{grpc_method="Watch",`},
}

func (s *etcdBackend) counts(ctx context.Context) ([]report.Count, error) {
	counts := make([]report.Count, len(etcdCounters))
	for i, c := range etcdCounters {
		counts[i].Name = c.what
	}
	for _, addr := range s.endpoints {
		body, err := httpGet(ctx, "http://"+addr+"/metrics")
		if err != nil {
			return nil, err
		}
		for i, value := range parseCounters(body) {
			if i == 0 {
				counts[i].Value = max(counts[i].Value, value)
			} else {
				counts[i].Value += value
			}
		}
	}
	return counts, nil
}

func (s *etcdBackend) sum(ctx context.Context, metrics ...string) (total float64, err error) {
	for _, addr := range s.endpoints {
		body, err := httpGet(ctx, "http://"+addr+"/metrics")
		if err != nil {
			return 0, err
		}
		for _, m := range metrics {
			total += sumMetric(body, m)
		}
	}
	return total, nil
}

// parseCounters returns the values of etcdCounters in a Prometheus metrics page.
func parseCounters(page string) []float64 {
	values := make([]float64, len(etcdCounters))
	for i, c := range etcdCounters {
		values[i] = sumMetric(page, c.metric)
	}
	return values
}

// sumMetric returns the sum of the values on the lines of a Prometheus metrics page that start with prefix.
func sumMetric(page, prefix string) (total float64) {
	lines := bufio.NewScanner(strings.NewReader(page))
	for lines.Scan() {
		if !strings.HasPrefix(lines.Text(), prefix) {
			continue
		}
		text := lines.Text()[strings.LastIndexByte(lines.Text(), ' ')+1:]
		if v, err := strconv.ParseFloat(text, 64); err == nil {
			total += v
		}
	}
	return total
}

func httpGet(ctx context.Context, url string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("get %s: %s", url, response.Status)
	}
	return string(body), err
}

func (s *etcdBackend) versions(ctx context.Context) ([]report.Fact, error) {
	body, err := httpGet(ctx, "http://"+s.endpoints[0]+"/version")
	if err != nil {
		return nil, err
	}
	var v struct{ Etcdserver string }
	if err := json.Unmarshal([]byte(body), &v); err != nil {
		return nil, fmt.Errorf("parse the etcd version: %w", err)
	}
	facts := []report.Fact{
		{Name: "etcd", Value: v.Etcdserver},
		{Name: "etcd client/v3", Value: moduleVersion("go.etcd.io/etcd/client/v3")},
	}
	if out, err := exec.CommandContext(ctx, "etcdctl", "version").Output(); err == nil {
		first, _, _ := strings.Cut(string(out), "\n")
		facts = append(facts, report.Fact{Name: "etcdctl", Value: strings.TrimPrefix(first, "etcdctl version: ")})
	}
	return facts, nil
}
