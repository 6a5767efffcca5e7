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

	"github.com/lockctl/lockctl/internal/server/freeport"
	"github.com/lockctl/lockctl/internal/testing/kubeserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// A namespace is a Kubernetes namespace with all manifests of deploy/kubernetes applied. The cluster has no nodes, so
// the test creates the pods and runs the first container of each.
type namespace struct {
	*kubeserver.Server
	name string
	bin  string // directory of the programs that the manifests run
}

// appScript stands in for those programs. It exits when its ".done" file appears, or shortly after SIGTERM.
const appScript = `#!/bin/sh
log() { echo "$POD_NAME $1" >>"${0%/*}/log"; }
trap 'sleep 0.2; log exited; exit' TERM
log "started with PPID $PPID"
until [ -e "${0%/*}/$POD_NAME.done" ]; do sleep 0.05; done
log exited
`

func newNamespace(t *testing.T, server *kubeserver.Server) *namespace {
	t.Helper()
	n := &namespace{server, server.Namespace(t), t.TempDir()}
	manifests, err := filepath.Glob("../../../deploy/kubernetes/*.yaml")
	require.NoError(t, err)
	for _, file := range manifests {
		manifest, err := os.ReadFile(file)
		require.NoError(t, err)
		n.Create(t, n.name, string(manifest))
	}
	n.Grant(t, n.name, "default", "")
	syscall.ForkLock.RLock() // if a child inherited a descriptor that is open for writing, exec would fail with ETXTBSY
	defer syscall.ForkLock.RUnlock()
	for _, name := range []string{"billing", "migrate", "settle"} {
		require.NoError(t, os.WriteFile(filepath.Join(n.bin, name), []byte(appScript), 0o700))
	}
	return n
}

// template returns the pod template of a Deployment or of the CronJob.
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

// A pod is a Kubernetes pod and the process that simulates its first container.
type pod struct {
	core.Pod
	*process
	addr   string // replaces the address of --listen
	output string // path of the container's log
}

// createPod creates and starts a pod of a workload. secret is the value of any variable that refers to a Secret.
func (n *namespace) createPod(t *testing.T, workload, name, secret string) *pod {
	t.Helper()
	template := n.template(t, workload)
	p := &pod{Pod: core.Pod{ObjectMeta: template.ObjectMeta, Spec: template.Spec}}
	p.Name, p.Spec.NodeName = name, "node-"+name
	n.Do(t, http.MethodPost, "/api/v1/namespaces/"+n.name+"/pods", p.Pod, &p.Pod)
	n.startContainer(t, p, secret)
	return p
}

// startContainer runs the pod's first container as PID 1 in new Linux namespaces, with the files and environment
// variables that Kubernetes would provide.
func (n *namespace) startContainer(t *testing.T, p *pod, secret string) {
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
	host, port, _ := net.SplitHostPort(n.Addr)
	env := []string{
		"PATH=" + n.bin + ":" + os.Getenv("PATH"), "HOME=" + n.bin, raceEnvVar + "=" + os.Getenv(raceEnvVar),
		"KUBERNETES_SERVICE_HOST=" + host, "KUBERNETES_SERVICE_PORT=" + port,
	}
	fields := map[string]string{"metadata.name": p.Name, "metadata.namespace": n.name, "metadata.uid": string(p.UID), "spec.nodeName": p.Spec.NodeName}
	for _, v := range c.Env {
		if v.ValueFrom != nil && v.ValueFrom.FieldRef != nil {
			v.Value = fields[v.ValueFrom.FieldRef.FieldPath]
		}
		env = append(env, v.Name+"="+cmp.Or(v.Value, secret))
		for i := range args {
			args[i] = strings.ReplaceAll(args[i], "$("+v.Name+")", v.Value)
		}
	}
	cmd := exec.Command("sh", append([]string{"-ec", `mount --make-rprivate /; mount -t proc proc /proc; mount -t tmpfs run /var/run
		to=/var/run/secrets/kubernetes.io/serviceaccount; mkdir -p $to
		cp "$0" $to/ca.crt; printf %s "$1" >$to/token; printf %s "$2" >$to/namespace
		shift 2; exec "$@"`, n.CA, n.Token(t, n.name, p.Spec.ServiceAccountName), n.name}, args...)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID | syscall.CLONE_NEWNS, Setsid: true}
	cmd.Env = env
	log, err := os.Create(filepath.Join(t.TempDir(), "output"))
	require.NoError(t, err)
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	proc, err := startProcess(cmd)
	require.NoError(t, err)
	p.process, p.output = proc, log.Name()
	t.Cleanup(func() {
		proc.kill()
		t.Logf("output of %s: %s", p.Name, readIfExists(log.Name()))
	})
}

func readIfExists(file string) string {
	data, _ := os.ReadFile(file)
	return string(data)
}

// signalAndWait sends sig, unless it is 0, and returns the container's exit code.
func (p *pod) signalAndWait(t *testing.T, sig syscall.Signal) int {
	t.Helper()
	_ = p.cmd.Process.Signal(sig) // the process may have exited
	testwait.Await(t, p.done, "the container to exit")
	return p.cmd.ProcessState.ExitCode()
}

// awaitStatus repeats a request, such as "GET /leader", until the response has the given status, and returns the body.
func awaitStatus(t *testing.T, addr, request string, status int, token ...string) (body string) {
	t.Helper()
	method, path, _ := strings.Cut(request, " ")
	testwait.Eventually(t, fmt.Sprint(status, " for ", request), func() bool {
		r, err := http.NewRequestWithContext(testwait.Context(t), method, "http://"+addr+path, nil)
		require.NoError(t, err)
		r.Close = true
		for _, secret := range token {
			r.Header.Set("Authorization", "Bearer "+secret)
		}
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

// awaitEndpoints waits until a Service selects exactly the given pods.
func (n *namespace) awaitEndpoints(t *testing.T, service string, want ...string) {
	t.Helper()
	var s core.Service
	n.Do(t, http.MethodGet, "/api/v1/namespaces/"+n.name+"/services/"+service, nil, &s)
	testwait.Eventually(t, fmt.Sprint(service, " to select ", want), func() bool {
		var pods core.PodList
		n.Do(t, http.MethodGet, "/api/v1/namespaces/"+n.name+"/pods?labelSelector="+labels.Set(s.Spec.Selector).String(), nil, &pods)
		return slices.EqualFunc(pods.Items, want, func(p core.Pod, name string) bool { return p.Name == name })
	})
}

// awaitLog waits until the programs have logged len(want) lines, and checks those lines.
func (n *namespace) awaitLog(t *testing.T, want ...string) {
	t.Helper()
	log := filepath.Join(n.bin, "log")
	testwait.Eventually(t, want[len(want)-1], func() bool { return strings.Count(readIfExists(log), "\n") >= len(want) })
	require.Equal(t, strings.Join(want, "\n")+"\n", readIfExists(log))
}
