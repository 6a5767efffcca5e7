package proxytest

import (
	"encoding/pem"
	"fmt"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/server/freeport"
	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

const httpGuide = "../../../docs/guides/http.md"

// A language runs one of the example clients.
type language struct{ name, program, extension string }

var languages = []language{{"python", "python3", ".py"}, {"js", "node", ".mjs"}}

// newLockDeployment returns a deployment with the example clients and the programs in testdata.
func newLockDeployment(t *testing.T) *deployment {
	testserver.Find(t, "python3")
	testserver.Find(t, "node")
	d := newDeployment(t, "")
	require.NoError(t, os.CopyFS(d.dir, os.DirFS("../../../examples/http")))
	require.NoError(t, os.CopyFS(d.dir, os.DirFS("testdata")))
	d.write("ca.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: d.ca.Cert.Raw})))
	d.env = append(d.env, "LOCKCTL_CONSOLE_TOKEN="+apiToken, "SSL_CERT_FILE=ca.pem", "NODE_EXTRA_CA_CERTS=ca.pem", "HOME="+os.Getenv("HOME"))
	return d
}

func (d *deployment) run(line string) string {
	d.t.Helper()
	out, err := d.shell(line).CombinedOutput()
	require.NoError(d.t, err, "%s\n%s", line, out)
	return string(out)
}

// startReplica runs the documented command, and returns its address. Stopping the replica kills it.
func (d *deployment) startReplica() (*testserver.Server, string) {
	d.write("billing.token", apiToken)
	d.write("access.yml", edit(d.t, documented(d.t, httpGuide, "(?s)```yaml\n(.*?) *```"), "jobs/", "pay, last"))
	addr := must(freeport.Addr())
	line := edit(d.t, documented(d.t, httpGuide, `(?m)^ +(lockctl console .*)$`), ":8700", addr, "10.0.0.7", "127.0.0.1")
	return d.startWith("replica", line, syscall.SIGKILL, listening(addr)), addr
}

func TestHTTPGuideAsDocumented(t *testing.T) {
	t.Parallel()
	testserver.Find(t, "curl")
	testserver.Find(t, "jq")
	d := newLockDeployment(t)
	d.startConsole("lockctl console --lock-api --record sqlite:history.db")
	script := "set -e\n"
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(string(must(os.ReadFile(httpGuide))), -1) {
		script += d.localize(block[1])
	}
	require.Regexp(t, `(?s)"token":"\d+".*"valid_for":30\}.*"released":true.*"key": ".*"remaining":9`, d.run(script))

	for _, l := range languages {
		d.write("example"+l.extension, d.localize(documented(t, httpGuide, "(?s)```"+l.name+"\n(.*?)```")))
		require.Regexp(t, `^(sending A-\d with fencing token \d+\n){2}$`, d.run(l.program+" example"+l.extension))
	}
	d.run("lockctl limit set emails --rate 1/h --burst 1; lockctl limit rm emails/tenant-7; lockctl limit take emails --key tenant-7")
	for _, l := range languages {
		testwait.Eventually(t, "a rejection", func() bool {
			return regexp.MustCompile(`rate-limited for [1-9]\d{2,}`).MatchString(d.run(l.program + " example" + l.extension))
		})
	}
	testwait.Eventually(t, "the history names the caller", func() bool {
		d.run("python3 example.py") // the console may not have been watching yet
		return strings.Contains(d.run("lockctl history jobs/invoices --record http://"+d.consoleAddr), "http@"+must(os.Hostname()))
	})
}

func TestCurlLoopAsDocumented(t *testing.T) {
	t.Parallel()
	testserver.Find(t, "curl")
	testserver.Find(t, "jq")
	loop := documented(t, httpGuide, "(?s)```sh\n(id=.*?)```")
	for last, wantHeld := range map[response]bool{granted(30): true, problem(409, "held", ""): false} {
		api := startScriptedAPI(t, script{"acquire": {waiting, noRoute, problem(503, "unavailable", ""), waiting, last}})
		output, err := newDeployment(t, "").shell("set -e; api=" + api.url + "\n" + loop).CombinedOutput()
		require.Equal(t, wantHeld, err == nil, "%s", output)
		require.Equal(t, "poll poll poll poll poll", api.log())
	}
}

func TestClientsRefuseMisuse(t *testing.T) {
	t.Parallel()
	d := newLockDeployment(t)
	d.write("misuse.py", `import pickle
from lockctl_http import Client, LockError
c = Client("http://`+d.consoleAddr+`")
for misuse in lambda: c.lock("a")(print), lambda: c.lock("a", ttl="30s"), lambda: c.lock("a", wait=None):
    try:
        misuse()
    except TypeError:
        print("refused")
print(pickle.loads(pickle.dumps(LockError("held", "by ann"))).code)
`)
	require.Equal(t, strings.Repeat("refused\n", 3)+"held\n", d.run("python3 misuse.py"))
	d.write("misuse.mjs", `import { Client } from "./lockctl-http.mjs";
const url = "http://`+d.consoleAddr+`", c = new Client(url), work = () => {};
for (const misuse of [
  () => c.withLock("a", { wait: "5m" }, work), () => c.withLock("a", { wait: NaN }, work), () => c.withLock("a", { TTL: 300 }, work),
  () => c.withLock("a", work), () => c.withLock("a", {}), () => c.take("a", "tenant"), async () => new Client(url, "token"),
]) await misuse().catch((error) => console.log(error.name));
`)
	require.Equal(t, strings.Repeat("TypeError\n", 7), d.run("node misuse.mjs"))
}

func TestClientsSignalALoss(t *testing.T) {
	t.Parallel()
	for _, l := range languages {
		t.Run(l.name, func(t *testing.T) {
			t.Parallel()
			d := newLockDeployment(t)
			replica, addr := d.startReplica()
			holder := fmt.Sprintf("%s holder%s http://%s ", l.program, l.extension, addr)
			await := func(want string) {
				testwait.Eventually(t, want, func() bool { return regexp.MustCompile(want).MatchString(d.read("holder.log")) })
			}
			start := func() {
				d.write("holder.log", "")
				d.start("holder", holder+"pay >holder.log", func() error { return nil })
				await("^held\n")
			}
			require.Regexp(t, "^denied .*permission for \"other\"\\.\n", d.run(holder+"other"))

			start()
			require.Regexp(t, `^held Lock "pay" is held by billing@`, d.run(holder+"pay"))
			d.run("lockctl break pay --yes --reason stuck")
			await("signaled\nlost .*broken by .*: stuck")

			start()
			require.NoError(t, replica.Process().Signal(syscall.SIGSTOP))
			await("signaled\n")
			require.NoError(t, replica.Process().Signal(syscall.SIGCONT))
			await("lost .*not renewed in time")
		})
	}
}
