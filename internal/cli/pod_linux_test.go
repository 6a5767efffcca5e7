package cli

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	core "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/lockctl/lockctl/internal/freeport"
	"github.com/lockctl/lockctl/internal/testing/kubeserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// A namespace has all manifests of deploy/kubernetes. There are no nodes, so it makes the pods and runs
// their first containers itself.
type namespace struct {
	*kubeserver.Server
	name string
	bin  string // has the applications of the manifests
}

// application is each of them. It ends when there is a file, or a little after TERM.
const application = `#!/bin/sh
log() { echo "$POD_NAME $1" >>"${0%/*}/log"; }
trap 'sleep 0.2; log ends; exit' TERM
log "begins below $PPID"
until [ -e "${0%/*}/$POD_NAME.done" ]; do sleep 0.05; done
log ends
`

func newNamespace(t *testing.T, server *kubeserver.Server) *namespace {
	t.Helper()
	n := &namespace{server, server.Namespace(t), t.TempDir()}
	manifests, err := filepath.Glob("../../deploy/kubernetes/*.yaml")
	require.NoError(t, err)
	for _, file := range manifests {
		manifest, err := os.ReadFile(file)
		require.NoError(t, err)
		n.Create(t, n.name, string(manifest))
	}
	n.Grant(t, n.name, "default", "")
	syscall.ForkLock.RLock() // a child that inherits a file that is being written keeps it from being run
	defer syscall.ForkLock.RUnlock()
	for _, name := range []string{"billing", "migrate", "settle"} {
		require.NoError(t, os.WriteFile(filepath.Join(n.bin, name), []byte(application), 0o700))
	}
	return n
}

// template is that of a Deployment, or of the CronJob.
func (n *namespace) template(t *testing.T, name string) core.PodTemplateSpec {
	t.Helper()
	type workload struct {
		Spec struct {
			Template    core.PodTemplateSpec
			JobTemplate *workload
		}
	}
	var w workload
	if name == "settle" {
		n.Do(t, http.MethodGet, "/apis/batch/v1/namespaces/"+n.name+"/cronjobs/"+name, nil, &w)
		return w.Spec.JobTemplate.Spec.Template
	}
	n.Do(t, http.MethodGet, "/apis/apps/v1/namespaces/"+n.name+"/deployments/"+name, nil, &w)
	return w.Spec.Template
}

// A pod is one whose first container runs.
type pod struct {
	core.Pod
	*process
	addr   string // in place of that of --listen
	output string // the file
}

// run makes a pod of a workload. A variable that is to come from a Secret gets secret.
func (n *namespace) run(t *testing.T, workload, name, secret string) *pod {
	t.Helper()
	template := n.template(t, workload)
	p := &pod{Pod: core.Pod{ObjectMeta: template.ObjectMeta, Spec: template.Spec}}
	p.Name, p.Spec.NodeName = name, "node-"+name
	n.Do(t, http.MethodPost, "/api/v1/namespaces/"+n.name+"/pods", p.Pod, &p.Pod)
	n.start(t, p, secret)
	return p
}

// start runs the container as the first process of its own namespaces, with the files and variables
// that Kubernetes gives it.
func (n *namespace) start(t *testing.T, p *pod, secret string) {
	t.Helper()
	c := slices.Concat(p.Spec.InitContainers, p.Spec.Containers)[0]
	args := slices.Concat(c.Command, c.Args)
	if c.Command == nil {
		args = slices.Insert(args, 0, "lockctl") // the image's entry point
	}
	var err error
	if i := slices.Index(args, "--listen"); i >= 0 {
		require.Equal(t, args[i+1], ":"+cmp.Or(c.LivenessProbe, c.StartupProbe).HTTPGet.Port.String())
		p.addr, err = freeport.Addr()
		require.NoError(t, err)
		args[i+1] = p.addr
	}
	cmd := exec.Command("sh", append([]string{"-ec", `mount --make-rprivate /; mount -t proc proc /proc; mount -t tmpfs run /var/run
		to=/var/run/secrets/kubernetes.io/serviceaccount; mkdir -p $to
		cp "$0" $to/ca.crt; printf %s "$1" >$to/token; printf %s "$2" >$to/namespace
		shift 2; exec "$@"`, n.CA, n.Token(t, n.name, p.Spec.ServiceAccountName), n.name}, args...)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID | syscall.CLONE_NEWNS, Setsid: true}
	host, port, _ := net.SplitHostPort(n.Addr)
	cmd.Env = []string{
		"PATH=" + n.bin + ":" + os.Getenv("PATH"), "HOME=" + n.bin, raceOptions + "=" + os.Getenv(raceOptions),
		"KUBERNETES_SERVICE_HOST=" + host, "KUBERNETES_SERVICE_PORT=" + port,
	}
	for _, v := range c.Env {
		if v.ValueFrom != nil && v.ValueFrom.FieldRef != nil {
			v.Value = map[string]string{"metadata.name": p.Name, "spec.nodeName": p.Spec.NodeName}[v.ValueFrom.FieldRef.FieldPath]
		}
		cmd.Env = append(cmd.Env, v.Name+"="+cmp.Or(v.Value, secret))
	}
	log, err := os.Create(filepath.Join(t.TempDir(), "output"))
	require.NoError(t, err)
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	require.NoError(t, cmd.Start())
	started := &process{cmd, make(chan struct{})}
	go func() {
		_ = cmd.Wait() // its code is asked for
		close(started.done)
	}()
	p.process, p.output = started, log.Name()
	t.Cleanup(func() {
		processes{"": started}.kill()
		t.Logf("%s said: %s", p.Name, contents(log.Name()))
	})
}

func contents(file string) string {
	data, _ := os.ReadFile(file) // it may not be there yet
	return string(data)
}

// end sends a signal, 0 for none, and returns the exit code.
func (p *pod) end(t *testing.T, sig syscall.Signal) int {
	t.Helper()
	_ = p.cmd.Process.Signal(sig) // it may have ended
	testwait.Await(t, p.done, "the container to end")
	return p.cmd.ProcessState.ExitCode()
}

// answers waits until a request, such as "GET /leader", has the status, and returns the body.
func answers(t *testing.T, addr, request string, status int) (body string) {
	t.Helper()
	method, path, _ := strings.Cut(request, " ")
	testwait.Eventually(t, fmt.Sprint(status, " for ", request), func() bool {
		r, err := http.NewRequestWithContext(testwait.Within(t), method, "http://"+addr+path, nil)
		require.NoError(t, err)
		r.Close = true
		reply, err := http.DefaultClient.Do(r)
		if err != nil {
			return false
		}
		defer reply.Body.Close()
		data, err := io.ReadAll(reply.Body)
		body = string(data)
		return err == nil && reply.StatusCode == status
	})
	return body
}

// routes waits until a Service selects just these pods.
func (n *namespace) routes(t *testing.T, service string, want ...string) {
	t.Helper()
	var s core.Service
	n.Do(t, http.MethodGet, "/api/v1/namespaces/"+n.name+"/services/"+service, nil, &s)
	testwait.Eventually(t, fmt.Sprint(service, " to select ", want), func() bool {
		var pods core.PodList
		n.Do(t, http.MethodGet, "/api/v1/namespaces/"+n.name+"/pods?labelSelector="+labels.Set(s.Spec.Selector).String(), nil, &pods)
		return slices.EqualFunc(pods.Items, want, func(p core.Pod, name string) bool { return p.Name == name })
	})
}

// logs waits until the applications have written so many lines, which are to be these.
func (n *namespace) logs(t *testing.T, want ...string) {
	t.Helper()
	log := filepath.Join(n.bin, "log")
	testwait.Eventually(t, want[len(want)-1], func() bool { return strings.Count(contents(log), "\n") >= len(want) })
	require.Equal(t, strings.Join(want, "\n")+"\n", contents(log))
}
