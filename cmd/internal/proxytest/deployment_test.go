package proxytest

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/cli"
	"github.com/lockctl/lockctl/internal/server/freeport"
	"github.com/lockctl/lockctl/internal/testing/testcert"
	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

const (
	guide     = "../../../docs/guides/console-in-production.md"
	reference = "../../../docs/reference/access-control.md"

	// publicName replaces ops.example.com. Browsers resolve it to the loopback interface, but the console treats it like
	// any other name.
	publicName = "ops.localhost"
	apiToken   = "s3cret"
)

// TestMain makes the test binary act as lockctl if it is started under that name.
func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) == "lockctl" {
		os.Exit(cli.Main(context.Background(), cli.FromOS()))
	}
	code := m.Run()
	stopBrowser()
	os.Exit(code)
}

func must[T any](result T, err error) T {
	if err != nil {
		panic(err)
	}
	return result
}

// documented returns the first group of the only match of pattern in a page.
func documented(t *testing.T, page, pattern string) string {
	t.Helper()
	matches := regexp.MustCompile(pattern).FindAllStringSubmatch(string(must(os.ReadFile(page))), -1)
	require.Len(t, matches, 1, "matches of %s in %s", pattern, page)
	return matches[0][1]
}

// edit applies pairs of old and new text. Each old text must occur, so that a change of the docs cannot disable a test.
func edit(t *testing.T, text string, pairs ...string) string {
	t.Helper()
	for i := 0; i < len(pairs); i += 2 {
		require.Contains(t, text, pairs[i])
		text = strings.ReplaceAll(text, pairs[i], pairs[i+1])
	}
	return text
}

// A deployment is a console on a SQLite backend, and the proxies in front of it.
type deployment struct {
	t                            *testing.T
	dir                          string
	prefix                       string // replaces the documented path prefix
	consoleAddr, oauthAddr, port string // port is nginx's
	ca                           *testcert.Authority
	env                          []string
}

func newDeployment(t *testing.T, prefix string) *deployment {
	d := &deployment{
		t: t, dir: t.TempDir(), prefix: prefix, ca: testcert.NewAuthority(t, "proxies"),
		consoleAddr: must(freeport.Addr()), oauthAddr: must(freeport.Addr()), port: fmt.Sprint(must(freeport.Port())),
	}
	require.NoError(t, os.Symlink(must(os.Executable()), filepath.Join(d.dir, "lockctl")))
	d.env = []string{"PATH=" + d.dir + ":" + os.Getenv("PATH"), "LOCKCTL_BACKEND=sqlite:" + filepath.Join(d.dir, "locks.db"),
		"LOCKCTL_CONFIG=" + os.DevNull} // not the machine's contexts
	return d
}

// url returns the public URL of a path of the console.
func (d *deployment) url(path string) string {
	return "https://" + publicName + ":" + d.port + d.prefix + path
}

// localize replaces the documented addresses with those of the deployment.
func (d *deployment) localize(text string) string {
	if d.prefix == "" {
		text = strings.ReplaceAll(text, " --base-path /locks", "")
	}
	// The word boundary protects an address that a test has inserted already, such as 127.0.0.1:41801.
	text = regexp.MustCompile(`127\.0\.0\.1:4180\b`).ReplaceAllLiteralString(text, d.oauthAddr)
	return strings.NewReplacer(
		"127.0.0.1:8700", d.consoleAddr, "listen 443", "listen 127.0.0.1:"+d.port,
		"https://ops.example.com", "https://"+publicName+":"+d.port, "ops.example.com", publicName, "/locks", d.prefix,
	).Replace(text)
}

func (d *deployment) write(name, text string) {
	require.NoError(d.t, os.WriteFile(filepath.Join(d.dir, name), []byte(text), 0o600))
}

func (d *deployment) read(name string) string {
	data, _ := os.ReadFile(filepath.Join(d.dir, name)) // a program may not have created it yet
	return string(data)
}

func (d *deployment) consoleLog() string { return d.read("console.log") }

func (d *deployment) roots() *x509.CertPool {
	roots := x509.NewCertPool()
	roots.AddCert(d.ca.Cert)
	return roots
}

func (d *deployment) shell(line string) *exec.Cmd {
	cmd := exec.Command("sh", "-c", line)
	cmd.Dir, cmd.Env = d.dir, d.env
	return cmd
}

// start runs a command line until the test ends, and waits for it to be ready.
func (d *deployment) start(name, line string, ready func() error) *testserver.Server {
	d.t.Helper()
	return d.startWith(name, line, syscall.SIGTERM, ready)
}

// startWith is like start, with the signal that stops the command.
func (d *deployment) startWith(name, line string, stop syscall.Signal, ready func() error) *testserver.Server {
	d.t.Helper()
	return testserver.Start(d.t, testserver.Spec{
		Name: name, Stop: stop, Ready: ready, Command: func() *exec.Cmd { return d.shell("exec " + line) },
	})
}

func listening(addr string) func() error {
	return func() error {
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			return err
		}
		return conn.Close()
	}
}

// startConsole runs a documented "lockctl console" command. Its log is the file console.log.
func (d *deployment) startConsole(line string) *testserver.Server {
	d.t.Helper()
	require.NoError(d.t, d.shell("lockctl hold setup -- true").Run(), "create the database")
	return d.start("lockctl console", d.localize(line)+" --listen "+d.consoleAddr+" 2>console.log", func() error {
		if err := listening(d.consoleAddr)(); err != nil { // until then, the log may be from before a restart
			return err
		}
		if log := d.consoleLog(); !strings.Contains(log, "console at") {
			return fmt.Errorf("the log is %q", log)
		}
		return nil
	})
}

// awaitLog waits until the console has logged text.
func (d *deployment) awaitLog(text string) {
	d.t.Helper()
	testwait.Eventually(d.t, "the console logs "+text, func() bool { return strings.Contains(d.consoleLog(), text) })
}

// hold holds a lock until the test ends.
func (d *deployment) hold(name string) {
	d.t.Helper()
	d.start("lockctl hold", "lockctl hold "+name+" -- sleep 600", func() error { return d.shell("lockctl ls | grep -q " + name).Run() })
}

// startNginx runs the documented server block, with the given edits.
func (d *deployment) startNginx(edits ...string) {
	d.t.Helper()
	cert, key := d.ca.Server(d.t, publicName)
	block := edit(d.t, documented(d.t, guide, "(?s)```nginx\n(.*?)```"), edits...)
	block = edit(d.t, block, "/etc/ssl/ops.example.com.crt", cert, "/etc/ssl/ops.example.com.key", key)
	d.runNginx(block)
}

// runNginx runs nginx with the given contents of its http block.
func (d *deployment) runNginx(block string) {
	d.t.Helper()
	nginx := testserver.Find(d.t, "nginx", "/usr/sbin/nginx")
	config := "daemon off; master_process off; pid nginx.pid; error_log stderr; events {}\nhttp { access_log off;\n"
	for _, module := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		config += module + "_temp_path " + module + ";\n"
	}
	d.write("nginx.conf", config+d.localize(block)+"}")
	d.start("nginx", nginx+" -e stderr -p . -c nginx.conf", listening("127.0.0.1:"+d.port))
}

// A client is an HTTP client with cookies.
type client struct {
	*http.Client
	t *testing.T
}

// newClient returns a client that connects from the given loopback address, and only to the loopback interface.
func (d *deployment) newClient(from string) client {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
	transport := &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: d.roots()}, DisableKeepAlives: true,
		DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
			_, port, _ := net.SplitHostPort(addr) // net/http has validated it
			return dialer.DialContext(ctx, network, "127.0.0.1:"+port)
		},
	}
	return client{&http.Client{Transport: transport, Jar: must(cookiejar.New(nil)), Timeout: testwait.Timeout}, d.t}
}

// send sends a GET request, or a POST request if form is not empty. The headers are pairs of names and values.
func (c client) send(url, form string, headers ...string) (code int, body string) {
	c.t.Helper()
	request := must(http.NewRequest(http.MethodGet, url, strings.NewReader(form)))
	if form != "" {
		request.Method = http.MethodPost
		request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	for i := 0; i < len(headers); i += 2 {
		request.Header.Set(headers[i], headers[i+1])
	}
	response, err := c.Do(request)
	require.NoError(c.t, err)
	defer response.Body.Close()
	return response.StatusCode, string(must(io.ReadAll(response.Body)))
}

// writeAccessFile writes the guide's access file, and adds an API token.
func (d *deployment) writeAccessFile() {
	rules := strings.ReplaceAll("\n"+documented(d.t, guide, "(?s)```yaml\n( +rules:.*?) *```"), "\n   ", "\n")
	d.write("token", apiToken)
	d.write("access.yml", rules+"tokens: [{name: ci, groups: sre, file: token}]\n")
}

// asOperator is the headers of a client that claims to be a member of the group "sre".
var asOperator = []string{"X-Forwarded-User", "eve", "X-Forwarded-Email", "eve@example.com", "X-Forwarded-Groups", "sre"}
