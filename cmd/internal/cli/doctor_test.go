package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/server/freeport"
	"github.com/lockctl/lockctl/internal/testing/dynaserver"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/kubeserver"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/testcert"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/wallclock"
)

// A diagnosis is the result of one run of doctor.
type diagnosis struct {
	t        *testing.T
	code     int
	output   string
	findings []output.Finding
}

func parseDiagnosis(t *testing.T, code int, stdout, stderr string) diagnosis {
	t.Helper()
	d := diagnosis{t: t, code: code, output: stdout + stderr}
	for line := range strings.Lines(stdout) {
		var f output.Finding
		require.NoError(t, json.Unmarshal([]byte(line), &f))
		require.Contains(t, checkup.IDs(), f.ID)
		require.Equal(t, f.Severity == checkup.OK, f.Remedy == "", "exactly the findings that did not pass have a remedy: %s", line)
		d.findings = append(d.findings, f)
	}
	return d
}

func doctor(t *testing.T, url string, args ...string) diagnosis {
	t.Helper()
	code, stdout, stderr := run(t, []string{"LOCKCTL_BACKEND=" + url}, append([]string{"doctor", "-o", "json"}, args...)...)
	return parseDiagnosis(t, code, stdout, stderr)
}

// awaitFinding runs doctor until it has the finding.
func awaitFinding(t *testing.T, url string, id checkup.ID, severity checkup.Severity, text string) (d diagnosis) {
	t.Helper()
	defer func() {
		if t.Failed() {
			t.Log(d.output)
		}
	}()
	testwait.Eventually(t, fmt.Sprintf("%s %s with %q", severity, id, text), func() bool {
		d = doctor(t, url)
		return d.has(id, severity, text)
	})
	return d
}

// doctorProcess runs doctor as the given program, in a subprocess with additional variables.
func doctorProcess(t *testing.T, program, url string, env ...string) diagnosis {
	t.Helper()
	var stdout, stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), program, "doctor", "-o", "json")
	cmd.Env, cmd.Stdout, cmd.Stderr = append(append(os.Environ(), "LOCKCTL_BACKEND="+url), env...), &stdout, &stderr
	if err := cmd.Run(); !errors.As(err, new(*exec.ExitError)) {
		require.NoError(t, err)
	}
	return parseDiagnosis(t, cmd.ProcessState.ExitCode(), stdout.String(), stderr.String())
}

// mainAhead is lockctl on a machine whose clock is an hour ahead.
func mainAhead() {
	clock, err := wallclock.Patch()
	if err != nil {
		panic(err)
	}
	clock.Shift(time.Hour)
	os.Exit(Main(context.Background(), FromOS()))
}

func requireSkewFound(t *testing.T, url string, env ...string) {
	t.Helper()
	t.Run("clock skew", func(t *testing.T) {
		if !wallclock.Supported() {
			t.Skip(wallclock.ErrUnsupported)
		}
		doctorProcess(t, "lockctl-ahead", url, env...).finds(checkup.ClockSkew, checkup.Warning, "behind this machine's")
	})
}

func (d diagnosis) has(id checkup.ID, severity checkup.Severity, text string) bool {
	for _, f := range d.findings {
		if f.ID == id && f.Severity == severity && strings.Contains(f.Member+": "+f.Text+"; "+f.Remedy, text) {
			return true
		}
	}
	return false
}

// finds requires a finding whose member, text or remedy contains text.
func (d diagnosis) finds(id checkup.ID, severity checkup.Severity, text string) diagnosis {
	d.t.Helper()
	require.True(d.t, d.has(id, severity, text), "want %s %s with %q in:\n%s", severity, id, text, d.output)
	return d
}

// passes requires that the checks have run, and have found nothing on any member.
func (d diagnosis) passes(ids ...checkup.ID) diagnosis {
	d.t.Helper()
	for _, id := range ids {
		d.finds(id, checkup.OK, "")
		for _, f := range d.findings {
			require.False(d.t, f.ID == id && f.Severity != checkup.OK, "%s did not pass:\n%s", id, d.output)
		}
	}
	return d
}

// lacks requires that the check has no finding of the given severity.
func (d diagnosis) lacks(id checkup.ID, severity checkup.Severity) diagnosis {
	d.t.Helper()
	require.False(d.t, d.has(id, severity, ""), "unexpected %s %s in:\n%s", severity, id, d.output)
	return d
}

func (d diagnosis) exits(code int) {
	d.t.Helper()
	require.Equal(d.t, code, d.code, d.output)
}

// closedAddr returns a loopback address on which nothing listens.
func closedAddr(t *testing.T) string {
	addr, err := freeport.Addr()
	require.NoError(t, err)
	return addr
}

// expiringCertificate returns the files of a CA and of a server certificate that has a sixth of its lifetime left.
func expiringCertificate(t *testing.T) (ca, cert, key string) {
	authority := testcert.NewAuthority(t, "authority")
	authority.Expiry = time.Now().Add(5 * time.Hour)
	cert, key = authority.Server(t)
	return authority.File, cert, key
}

const expiringServer = `the server certificate "server" expires at`

func TestDoctorOutput(t *testing.T) {
	t.Parallel()
	healthy := "redis://" + redisserver.Start(t, "--appendfsync", "always").Addr()
	unsynced := "redis://" + redisserver.Start(t).Addr()
	evicting := "redis://" + redisserver.Start(t, "--maxmemory-policy", "allkeys-lru").Addr()
	down := "sqlite:" + filepath.Join(t.TempDir(), "missing", "locks.db")
	blind := "redis://ann:secret@" + redisserver.Start(t, "--user", "ann", "on", ">secret", "~*", "&*", "+@all", "-config").Addr()
	for _, c := range []struct {
		url, args      string
		code           int
		stdout, stderr string
	}{
		{healthy, "", 0, `^redis://\S+: 1 info, \d+ ok\n\nINFO single-member on \S+\n  no replica .*\n  Remedy: add a replica.*\n$`, `^$`},
		{healthy, "--all", 0, `\nOK eviction on \S+\n  maxmemory-policy is noeviction\n`, `^$`},
		{healthy, "--nagios", 0, `^LOCKCTL OK - 1 info, \d+ ok\n$`, `^$`},
		{unsynced, "", 1, `WARNING durability`, `^$`},
		{unsynced, "--nagios", 1, `^LOCKCTL WARNING - 1 warning, .*\nwarning durability \S+: appendfsync is no, .*; set appendonly yes .*\n$`, `^$`},
		{unsynced, "--ignore durability,single-member", 0, `^\S+: \d+ ok, 2 ignored\n$`, `^$`},
		{unsynced, "--ignore durability -o json", 0, `"engine":"redis","id":"durability","severity":"warning",.*"ignored":true}`, `^$`},
		{evicting, "", 2, `: 1 critical, 1 warning, .*\n\nCRITICAL eviction`, `^$`},
		{evicting, "--nagios", 2, `^LOCKCTL CRITICAL - `, `^$`},
		{blind, "--ignore permissions", 77, `UNKNOWN durability .*\n  could not be checked: .*NOPERM`, `^lockctl: some checks could not run; .* --ignore durability\n$`},
		{blind, "--nagios", 3, `^LOCKCTL UNKNOWN - \d unknown`, `^$`},
		{blind, "--ignore durability,permissions", 0, `\d ignored`, `^$`}, // Redis 6 cannot check permissions either
		{down, "", 69, `UNKNOWN connection`, `missing`},
		{down, "--ignore connection", 69, ``, `missing`},
		{down, "--nagios", 3, `^LOCKCTL UNKNOWN - `, `^$`},
		{"", "--backend a=" + down + " --backend b=" + evicting, 2, `(?s)^a: 1 unknown\n.*\nb: 1 critical`, `^lockctl: a: `},
		{healthy + "?nonsense=1", "", 64, `^$`, `nonsense`},
		{healthy, "--ignore evicton", 64, `^$`, `unknown check "evicton"; valid checks are connection, `},
		{healthy, "--cycles 3", 64, `^$`, `--cycles requires --latency`},
		{healthy, "--ttl 0s", 64, `^$`, `--ttl must be between`},
	} {
		code, stdout, stderr := run(t, []string{"LOCKCTL_BACKEND=" + c.url}, append([]string{"doctor"}, strings.Fields(c.args)...)...)
		require.Equal(t, c.code, code, "%s %s: %s%s", c.url, c.args, stdout, stderr)
		require.Regexp(t, c.stdout, stdout, c.args)
		require.Regexp(t, c.stderr, stderr, c.args)
		require.NotContains(t, stdout+stderr, "secret")
	}

	code, stdout, stderr := run(t, []string{"LOCKCTL_BACKEND=" + evicting}, "backends", "--cycles", "1", "-o", "json")
	require.Equal(t, cmdutil.ExitCritical, code)
	require.Regexp(t, `"failover":"acknowledged writes",.*"findings":\[{"id":"eviction","severity":"critical".*"acquire_ms"`, stdout)
	require.Contains(t, stderr, evicting+" is not fit for locks: the server can evict held locks")
	mustOutput(t, unsynced, "backends --cycles 1")
}

func TestDoctorLatency(t *testing.T) {
	t.Parallel()
	server := redisserver.Start(t)
	link, err := faultlink.New(server.Addr())
	require.NoError(t, err)
	t.Cleanup(link.Close)
	url := "redis://" + link.Addr()
	require.NotContains(t, doctor(t, url).output, `"latency"`)
	doctor(t, url, "--latency", "--cycles", "2", "--ttl", "1h").passes(checkup.Latency)
	link.Delay(130*time.Millisecond, 0)
	doctor(t, url+"?ttl=1s", "--latency", "--cycles", "1").finds(checkup.Latency, checkup.Critical, "a quarter of the TTL (1s)").exits(cmdutil.ExitCritical)
	require.Zero(t, server.Client(t).DBSize(t.Context()).Val())
}

func TestDoctorChecksAreDocumented(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../../docs/reference/cli/doctor.md")
	require.NoError(t, err)
	for _, id := range checkup.IDs() {
		require.Contains(t, string(page), "\n| `"+string(id)+"` |")
	}
}

// requireKeyMissed checks that doctor reports a lock table without a primary key, and that hold does not keep retrying on it.
func requireKeyMissed(t *testing.T, url string) {
	t.Helper()
	doctor(t, url).finds(checkup.LockTable, checkup.Critical, "not its primary key")
	code, _, stderr := run(t, []string{"LOCKCTL_BACKEND=" + url}, "hold", "x", "--timeout", "1m", "--", "true")
	require.Equal(t, cmdutil.ExitUsage, code, stderr)
	require.Contains(t, stderr, "needs a primary key")
}

func TestDoctorSQLite(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	url := "sqlite:" + filepath.Join(dir, "locks.db")
	doctor(t, url, "--latency").finds(checkup.LockTable, checkup.Warning, "does not exist").finds(checkup.Latency, checkup.Unknown, "does not exist")
	files, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, files)
	mustRun(t, url, "hold", "x", "--", "true")
	doctor(t, url).passes(checkup.LockTable, checkup.Permissions).exits(cmdutil.ExitOK)
	execSQL(t, openSQL(t, "sqlite", filepath.Join(dir, "locks.db")), "CREATE TABLE copy AS SELECT * FROM distributed_locks")
	requireKeyMissed(t, url+"?table=copy")
	mustOutput(t, url, "set x 1")
	requireBacklogFound(t, url, openSQL(t, "sqlite", filepath.Join(dir, "locks.db")),
		"INSERT INTO distributed_locks_changes (position, kind, logged_at) SELECT position + n, '', logged_at + micros")
	require.NoError(t, os.WriteFile(filepath.Join(dir, "text.db"), []byte("this file is not a database\n"), 0o600))
	for _, path := range []string{"text.db", "."} {
		doctor(t, "sqlite:"+filepath.Join(dir, path), "--ignore", "connection,permissions,lock-table").exits(cmdutil.ExitUnavailable)
	}
	doctor(t, "sqlite::memory:").finds(checkup.LockTable, checkup.Critical, "private to one client")
}

func TestDoctorDynamoDB(t *testing.T) {
	t.Parallel()
	url := "dynamodb://us-east-1/locks?endpoint=http://" + dynaserver.Start(t).Addr()
	env := []string{"AWS_ACCESS_KEY_ID=test", "AWS_SECRET_ACCESS_KEY=test", "AWS_CONFIG_FILE=" + os.DevNull,
		"AWS_SHARED_CREDENTIALS_FILE=" + os.DevNull, "AWS_EC2_METADATA_DISABLED=true"}
	for range 2 { // the first run must not create the table
		doctorProcess(t, "lockctl", url, env...).finds(checkup.LockTable, checkup.Warning, "does not exist").finds(checkup.Permissions, checkup.Unknown, "")
	}
	hold := lockctlCommand(t, url, "hold", "x", "--", "true")
	hold.Env = append(hold.Env, env...)
	require.NoError(t, hold.Run())
	doctorProcess(t, "lockctl", url, env...).passes(checkup.LockTable, checkup.Permissions, checkup.Replication, checkup.ClockSkew).exits(cmdutil.ExitOK)
	requireSkewFound(t, url, env...)
}

func TestDoctorKubernetes(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	server := kubeserver.Start(t)
	namespace := server.Namespace(t)
	url := server.URL(t, server.Addr, namespace)
	doctor(t, url).passes(checkup.Version, checkup.Permissions, checkup.Namespace, checkup.Certificate, checkup.ClockSkew).exits(cmdutil.ExitOK)
	var leases struct{ Items []any }
	server.Do(t, "GET", "/apis/coordination.k8s.io/v1/namespaces/"+namespace+"/leases", nil, &leases)
	require.Empty(t, leases.Items)
	requireSkewFound(t, url)
	testwait.Eventually(t, "the namespace to be reported", func() bool {
		return doctor(t, server.URL(t, server.Addr, "mistyped")).has(checkup.Namespace, checkup.Critical, "does not exist")
	})

	as := func(account, rule string) string {
		server.Grant(t, namespace, account, "{apiGroups: [coordination.k8s.io], resources: [leases], "+rule+"}")
		return fmt.Sprintf("k8s://%s?kubeconfig=%s", namespace, server.Kubeconfig(t, server.Addr, server.Token(t, namespace, account)))
	}
	doctor(t, as("viewer", "verbs: [get, list]")).finds(checkup.Permissions, checkup.Critical, "lacks create on leases, update on leases")
	narrow := as("narrow", "verbs: [get, update], resourceNames: [billing]")
	doctor(t, narrow).finds(checkup.Permissions, checkup.Critical, "")
	doctor(t, narrow, "--lock", "billing").finds(checkup.Permissions, checkup.Critical, "lacks create on leases")
	server.Create(t, namespace, "{apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: {name: billing}}")
	doctor(t, narrow, "--lock", "billing").finds(checkup.Permissions, checkup.Info, "list on leases").exits(cmdutil.ExitOK)
}
