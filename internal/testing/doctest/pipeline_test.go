package doctest_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"

	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// A pipeline is the job of a CI example. Each step runs in its own shell.
type pipeline struct {
	steps, cleanup []string
	idVariable     string
	cancel         func(*job) error
}

// readPipelines requires each example to be a single job, which cannot wait for a runner while it holds the lock.
func readPipelines(t *testing.T) map[string]pipeline {
	t.Helper()
	guide, err := os.ReadFile(filepath.Join(checkout, "docs/guides/ci.md"))
	require.NoError(t, err)
	blocks := regexp.MustCompile("(?s)```yaml\n(.*?)```").FindAllSubmatch(guide, -1)
	require.Len(t, blocks, 2)

	var workflow struct {
		Jobs map[string]struct{ Steps []struct{ If, Run string } }
	}
	require.NoError(t, yaml.Unmarshal(blocks[0][1], &workflow))
	require.Len(t, workflow.Jobs, 1)
	github := pipeline{idVariable: "GITHUB_RUN_ID", cancel: func(j *job) error { return j.cmd.Process.Signal(syscall.SIGTERM) }}
	for _, step := range workflow.Jobs["deploy"].Steps {
		if step.If == "always()" {
			github.cleanup = append(github.cleanup, step.Run)
		} else if step.Run != "" {
			github.steps = append(github.steps, step.Run)
		}
	}

	var jobs map[string]map[string][]string
	require.NoError(t, yaml.Unmarshal(blocks[1][1], &jobs))
	require.Len(t, jobs, 1)
	return map[string]pipeline{"GitHub": github, "GitLab": {
		steps: []string{"set -e\n" + strings.Join(jobs["deploy"]["script"], "\n")}, cleanup: jobs["deploy"]["after_script"],
		idVariable: "CI_PIPELINE_ID", cancel: func(j *job) error { return syscall.Kill(-j.cmd.Process.Pid, syscall.SIGTERM) },
	}}
}

// A pipelineRun is one attempt of a run.
type pipelineRun struct {
	pipeline
	t     *testing.T
	shell shell
	step  *job
}

func (p pipeline) start(t *testing.T, s shell, id string) *pipelineRun {
	s.env = append(slices.Clip(s.env), p.idVariable+"="+id, "ID="+id)
	return &pipelineRun{p, t, s, s.start(t, p.steps[0])}
}

// deploy advances to the last step, and returns its fencing token. That step runs until finish.
func (r *pipelineRun) deploy() (token string) {
	for _, step := range r.steps[1:] {
		r.step.waitForSuccess(r.t)
		r.step = r.shell.start(r.t, step)
	}
	testwait.Eventually(r.t, "the deployment", func() bool {
		token = regexp.MustCompile(`deploying \d+\n`).FindString(r.step.output.String())
		return token != ""
	})
	return token
}

func (r *pipelineRun) cleanUp() {
	for _, step := range r.cleanup {
		r.shell.run(r.t, step)
	}
}

func (r *pipelineRun) finish() {
	r.shell.run(r.t, `touch "finish-$ID"`)
	r.step.waitForSuccess(r.t)
	r.cleanUp()
}

func (r *pipelineRun) stop() {
	require.NoError(r.t, r.cancel(r.step))
	testwait.Await(r.t, r.step.done, "the canceled step")
}

// testPipeline runs a CI example with concurrent runs, cancellations and a retry.
func testPipeline(t *testing.T, s shell, p pipeline) {
	writeScript(t, filepath.Join(s.dir, "migrate.sh"), `echo "$ID" >>order`)
	writeScript(t, filepath.Join(s.dir, "deploy.sh"), `echo "deploying $LOCKCTL_TOKEN"; until test -e "finish-$ID"; do sleep 0.05; done`)
	await := func(state string) {
		testwait.Eventually(t, state, func() bool { return strings.Contains(s.run(t, "lockctl show deploy/prod"), state) })
	}
	first := p.start(t, s, "1")
	token := first.deploy()
	canceled := p.start(t, s, "canceled")
	await("1 waiter")
	orphan := p.start(t, s, "orphan")
	await("2 waiters")
	second := p.start(t, s, "2")
	await("3 waiters")

	canceled.stop()
	canceled.cleanUp()
	orphan.cleanUp() // the signal never reached lockctl
	testwait.Await(t, orphan.step.done, "the evicted waiter")
	await("1 waiter")

	first.stop() // the runner dies, so there is no cleanup
	retry := p.start(t, s, "1")
	require.Equal(t, token, retry.deploy())
	retry.finish()

	require.NotEqual(t, token, second.deploy())
	second.stop()
	second.cleanUp()
	require.Contains(t, s.run(t, "lockctl show deploy/prod"), "is free")
	require.Equal(t, "1\n1\n2\n", s.run(t, "cat order"))
}
