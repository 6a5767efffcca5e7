package cli

import (
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/server/freeport"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// A step of TestSecretsStayWhereTheyBelong is a shell command that runs lockctl.
type step struct {
	line  string
	code  int    // the exit code
	until string // if set, the command keeps running, and the next step starts once its output matches this pattern
	shows string // the secrets that the command prints, and no others
	json  bool   // the command also runs with -o json, and shows covers both
}

// secretInputs are the files that the steps read. They can refer to the environment as {NAME}.
var secretInputs = map[string]string{
	"file.password": "secret-filepassword", "context.password": "secret-contextpassword", "signing.key": "secret-signingfile",
	"api.token": "secret-apitoken", "context.token": "secret-contexttoken", "hook.url": "{RECEIVER}/trusted/secret-hookfile",
	"access.yml":  "rules: [{users: [ci, ops], may: [all, lock, take]}]\ntokens: [{name: ci, file: api.token}, {name: ops, file: context.token}]",
	"rules.yml":   "rules: {no-leader: {enabled: false}}\nwebhooks: [{url-file: hook.url, secret-file: signing.key, show-errors: true}]",
	"private.yml": "rules: {no-leader: {enabled: false}}", // it would fire on a slow machine
	"crontab":     "API_KEY=secret-cronvariable\n@every 1s sh ok.sh secret-cronargument\n",
	"ok.sh":       "echo secret-stdout; echo secret-stderr >&2; echo done",
	"fail.sh":     `echo "secret-${1}stdout"; echo "secret-${1}stderr" >&2; exit 1`,
	"health.sh":   "echo secret-healthoutput; exit 1",
}

var consoleSteps = []step{
	{line: `LOCKCTL_WEBHOOK="$RECEIVER/webhook/secret-hookenv $RECEIVER/down/secret-hookdown" LOCKCTL_WEBHOOK_SECRET=secret-signingkey ` +
		`lockctl console --listen $CONSOLE --record sqlite:history.db --rules rules.yml`, until: "console at"},
	{line: `LOCKCTL_ACT_BACKEND=etcd://act:secret-actpassword@$ETCD/app ` +
		`lockctl console --listen $PRIVATE --record sqlite:history.db --rules private.yml --access access.yml --lock-api`, until: "console at"},
	{line: "lockctl dev --no-history --data-dir dev --listen $DEV --console-listen $DEVCONSOLE", until: "is running"},
}

var plantingSteps = []step{
	{line: "lockctl set config/smtp secret-replaced"},
	{line: "lockctl set config/smtp secret-register"},
	{line: "lockctl cas config/old 0 secret-removed"},
	{line: "lockctl watch", until: "config/smtp", shows: "register removed ratekey apiratekey"},
	{line: "lockctl job nightly --every 1s -v -- sh fail.sh job secret-argument", until: "secret-jobstderr", shows: "jobstdout jobstderr"},
	{line: "lockctl job sync --every 1s -v -- sh ok.sh secret-argument", until: "done", shows: "stdout stderr"},
	{line: "lockctl cron crontab --location UTC -v", until: "done", shows: "stdout stderr"},
	{line: "lockctl hold deploy --release-when-asked -v -- sh -c 'echo held; exec sleep 600' secret-argument", until: "held"},
	{line: "LOCKCTL_RESIGN_TOKEN=secret-resigntoken lockctl elect main --again --value secret-leader --listen $ELECT -v -o json", until: "elected", shows: "leader"},
	{line: "lockctl elect main --observe", until: "secret-leader", shows: "leader"},
	{line: "lockctl elect sick --health-cmd 'sh health.sh secret-argument' --health-interval 100ms --health-retries 1 -- sleep 600", until: "unhealthy", shows: "healthoutput"},
	{line: "lockctl elect down --health-url $RECEIVER/down/secret-healthurl --health-interval 100ms --health-retries 1 -- sleep 600", until: "unhealthy"},
	{line: "lockctl group join web --meta secret-member -v -- sh -c 'echo ready; exec sleep 600' secret-argument", until: "ready"},
	{line: "lockctl group watch web", until: "secret-member", shows: "member"},
	{line: "lockctl queue put emails secret-finished"},
	{line: "lockctl queue take emails -v -- sh ok.sh secret-argument", shows: "stdout stderr"},
	{line: "lockctl queue put emails --id mail-1 secret-payload"},
	{line: "lockctl queue take emails --max-attempts 1 -v -- sh fail.sh item secret-argument", code: 1, shows: "itemstdout itemstderr"},
	{line: "lockctl limit set logins --rate 1/h --burst 2"},
	{line: "lockctl limit run logins --key secret-ratekey -v -- sh ok.sh secret-argument", shows: "stdout stderr"},
	{line: "lockctl limit take logins --key secret-ratekey -n 2", code: 75, shows: "ratekey"},
	{line: "lockctl acquire pipeline --id run-1 --for 1h -v"},
	{line: "lockctl renew pipeline --id run-1 --for 1h"},
	{line: "lockctl hold release --build 1 -- sh ok.sh secret-argument", shows: "stdout stderr"},
	{line: "lockctl semaphore gpus 2"},
	{line: "lockctl barrier set gate"},
	{line: "lockctl barrier enter round --count 1 -v -- sh ok.sh secret-argument", shows: "stdout stderr"},
	{line: "lockctl latch down shards --count 1"},
	{line: "lockctl freeze payroll/ --reason audit"},
	{line: "lockctl context add prod etcd://context@$ETCD/app --password-file context.password --console http://$PRIVATE --console-token-file context.token"},
}

var readingSteps = []step{
	// Each way to pass a credential, and to get it wrong.
	{line: "LOCKCTL_PASSWORD= LOCKCTL_BACKEND=etcd://url:secret-urlpassword@$ETCD/app lockctl doctor --all --ignore single-member,durability", json: true},
	{line: "LOCKCTL_PASSWORD= LOCKCTL_BACKEND=etcd://url:secret-urlpassword@$ETCD/app lockctl hold nested -v -- lockctl why nested"},
	{line: "LOCKCTL_PASSWORD= lockctl why deploy --backend etcd://file@$ETCD/app?password-file=file.password", json: true},
	{line: "LOCKCTL_PASSWORD= LOCKCTL_BACKEND= lockctl hold nested --context prod -v -- lockctl why nested"},
	{line: "LOCKCTL_PASSWORD= LOCKCTL_BACKEND= lockctl problems --context prod", code: 1, shows: "goerror itemstderr"},
	{line: "LOCKCTL_CONSOLE_TOKEN=secret-wrongtoken lockctl problems --console http://$PRIVATE", code: 77},
	{line: "LOCKCTL_PASSWORD=secret-wrongpassword lockctl ls", code: 77, json: true},
	{line: "LOCKCTL_PASSWORD= LOCKCTL_BACKEND=etcd://url:secret-wrongpassword@$ETCD/app?ttl=x lockctl ls", code: 64},
	{line: "lockctl ls --backend etcd://url:secret-flagpassword@$ETCD/app", code: 64},
	{line: "lockctl context add bad etcd://url:secret-flagpassword@$ETCD/app", code: 64},
	{line: "lockctl console --listen 127.0.0.1:0 --webhook $RECEIVER/webhook?token=secret-hookflag", code: 64},
	{line: "LOCKCTL_RECORD=postgres://app:secret-recordpassword@$ETCD/app?sslmode=x lockctl history", code: 64},

	// With the backend's credentials.
	{line: "lockctl ls", json: true, shows: "register removed leader member published goerror jobstderr itemstderr ratekey apiratekey"},
	{line: "lockctl get config/smtp", json: true, shows: "register"},
	{line: "lockctl cas config/smtp 0 other", code: 75},
	{line: "lockctl show nightly", json: true, shows: "jobstderr"},
	{line: "lockctl show charges", json: true},
	{line: "lockctl job sync --state", json: true},
	{line: "lockctl queue put emails --id mail-1 other", code: 64},
	{line: "lockctl queue ls emails", json: true, shows: "payload itemstderr"},
	{line: "lockctl queue show emails mail-1", json: true, shows: "payload itemstderr"},
	{line: "lockctl limit ls", json: true, shows: "ratekey apiratekey"},
	{line: "lockctl limit show logins", json: true, shows: "ratekey"},
	{line: "lockctl group ls web", json: true, shows: "member"},
	{line: "lockctl problems", code: 1, json: true, shows: "goerror itemstderr"},
	{line: "lockctl history --record sqlite:history.db", json: true, shows: "goerror healthoutput"},
	{line: "lockctl build release", json: true},
	{line: "lockctl latch wait shards --count 1 -v"},
	{line: "lockctl backends --backend $LOCKCTL_BACKEND --cycles 1", json: true},
	{line: "lockctl context ls", json: true},

	// Without credentials.
	{line: "lockctl problems --console http://$CONSOLE", code: 1, json: true},
	{line: "lockctl history --record http://$CONSOLE", json: true},
	{line: "lockctl stats --record http://$CONSOLE", json: true},
	{line: "lockctl schema --backend sqlite:app.db"},
	{line: "lockctl version"},
	{line: "lockctl help console"},
	{line: "lockctl completion bash"},
	{line: "lockctl completion fish"},
	{line: "lockctl completion powershell"},
	{line: "lockctl completion zsh"},
}

var removingSteps = []step{
	{line: "lockctl rm config/old"},
	{line: "lockctl rm charges --key order-1"},
	{line: "lockctl ask deploy --reason urgent"},
	{line: "lockctl break publisher --reason stuck --now --yes"},
	{line: "lockctl release pipeline --id run-1"},
	{line: "lockctl unfreeze payroll/"},
	{line: "lockctl job pause nightly"},
	{line: "lockctl job resume nightly"},
	{line: "lockctl job run sync"},
	{line: "lockctl queue pause emails"},
	{line: "lockctl queue requeue emails mail-1"},
	{line: "lockctl queue resume emails"},
	{line: "lockctl queue rm emails mail-1 --state ready"},
	{line: "lockctl limit prune logins"},
	{line: "lockctl limit rm logins"},
	{line: "lockctl barrier lift gate"},
	{line: "lockctl barrier wait gate -v"},
	{line: "lockctl latch rm shards"},
	{line: "lockctl prune"},
	{line: "lockctl context use prod"},
	{line: "lockctl context rm prod"},
	{line: "lockctl history --audit --record sqlite:history.db", json: true},
	{line: "lockctl history --audit --record http://$CONSOLE", json: true},
}

// requireEveryCommand fails unless the steps run each command that has no subcommands.
func requireEveryCommand(t *testing.T, steps []step) {
	root, covered := Commands(), map[*cobra.Command]bool{}
	for _, s := range steps {
		_, args, _ := strings.Cut(s.line, "lockctl ")
		cmd, _, _ := root.Find(strings.Fields(args)) // a step with an unknown command fails when it runs
		covered[cmd] = true
	}
	for pending := root.Commands(); len(pending) > 0; pending = slices.Concat(pending[1:], pending[0].Commands()) {
		require.True(t, covered[pending[0]] || pending[0].HasSubCommands(), "add a step for %q", pending[0].CommandPath())
	}
}

// prepareSteps sets the steps' environment, and writes their input files.
func (s *secretsRun) prepareSteps(receiver string) {
	s.vars = map[string]string{
		"PATH": os.Getenv("PATH"), raceEnvVar: os.Getenv(raceEnvVar), "HOME": s.dir, "TMPDIR": s.dir, "ETCD": s.etcd.Addr(), "RECEIVER": receiver,
		"LOCKCTL_BACKEND":  "etcd://env@" + s.etcd.Addr() + "/app?ttl=" + quiet.TTL.String(),
		"LOCKCTL_PASSWORD": "secret-envpassword", "DATABASE_KEY": "secret-environment",
	}
	for _, name := range []string{"CONSOLE", "PRIVATE", "DEV", "DEVCONSOLE", "ELECT"} {
		addr, err := freeport.Addr()
		require.NoError(s.t, err)
		s.vars[name] = addr
	}
	for name, text := range secretInputs {
		require.NoError(s.t, os.WriteFile(filepath.Join(s.dir, name), []byte(strings.ReplaceAll(text, "{RECEIVER}", receiver)), 0o600))
	}
}

// A runningStep is the process of a step.
type runningStep struct {
	step
	*process
	output string // the path of its standard output and standard error
}

func (s *secretsRun) startStep(st step, suffix string) *runningStep {
	output, err := os.Create(filepath.Join(s.t.TempDir(), "output"))
	require.NoError(s.t, err)
	defer output.Close()
	cmd := exec.Command("sh", "-c", "exec env "+st.line+suffix)
	cmd.Dir, cmd.Stdout, cmd.Stderr = s.dir, output, output
	for name, value := range s.vars {
		cmd.Env = append(cmd.Env, name+"="+value)
	}
	p, err := startProcess(cmd)
	require.NoError(s.t, err)
	s.t.Cleanup(p.kill)
	return &runningStep{st, p, output.Name()}
}

func (r *runningStep) read() string {
	data, _ := os.ReadFile(r.output) // startStep has created it
	return string(data)
}

func (s *secretsRun) runSteps(steps []step) {
	for _, st := range steps {
		all := []*runningStep{s.startStep(st, "")}
		if st.until != "" {
			s.awaitOutput(all[0])
			continue
		}
		if st.json {
			all = append(all, s.startStep(st, " -o json"))
		}
		output := ""
		for _, r := range all {
			testwait.Await(s.t, r.done, st.line)
			assert.Equal(s.t, st.code, r.cmd.ProcessState.ExitCode(), "%s\n%s", st.line, r.read())
			output += r.read()
		}
		s.checkOutput(st, output)
	}
}

// awaitOutput waits until a step that keeps running is ready.
func (s *secretsRun) awaitOutput(r *runningStep) {
	s.running = append(s.running, r)
	ready := regexp.MustCompile(r.until)
	testwait.Eventually(s.t, r.line, func() bool {
		select {
		case <-r.done:
			require.Regexp(s.t, ready, r.read(), "%s has exited", r.line)
		default:
		}
		return ready.MatchString(r.read())
	})
}

// stopSteps interrupts the steps that are still running, and checks all of their output.
func (s *secretsRun) stopSteps() {
	for _, r := range s.running {
		_ = r.cmd.Process.Signal(syscall.SIGTERM) // an unhealthy leader exits by itself
	}
	for _, r := range s.running {
		testwait.Await(s.t, r.done, r.line)
		s.checkOutput(r.step, r.read())
	}
	s.streams.Wait()
}

func (s *secretsRun) checkOutput(st step, output string) {
	found := secretsIn(output)
	for _, secret := range strings.Fields(st.shows) {
		assert.NotEmpty(s.t, found[secret], "%s\ndoes not print secret-%s: %.500s", st.line, secret, output)
		delete(found, secret)
	}
	assert.Empty(s.t, slices.Sorted(maps.Keys(found)), "%s\nprints other secrets: %q", st.line, found)
}
