//go:build linux

package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/chaos/internal/cluster"
)

// stubCommands replaces docker and cluster.sh with shell scripts, and returns a function that lists their calls.
func stubCommands(t *testing.T, docker, clusterScript string) (calls func() string) {
	t.Helper()
	dir := t.TempDir()
	t.Chdir(dir)
	t.Setenv("PATH", dir+":/bin:/usr/bin")
	require.NoError(t, os.Mkdir("compose", 0o700))
	for name, body := range map[string]string{"docker": docker, "compose/cluster.sh": clusterScript} {
		require.NoError(t, os.WriteFile(name, []byte("#!/bin/sh\necho \"${0##*/} $*\" >>calls\n"+body), 0o700))
	}
	return func() string {
		text, _ := os.ReadFile(filepath.Join(dir, "calls")) // missing until the first call
		return string(text)
	}
}

func composeCommandLine(t *testing.T) commandLine {
	t.Helper()
	c, err := parseFlags([]string{"-cluster", "compose", "-engine", "all", "-dir", "results"}, io.Discard)
	require.NoError(t, err)
	return c
}

func TestComposeFailsWithOneLineWithoutEngine(t *testing.T) {
	stubCommands(t, "printf 'Cannot connect.\\nIs the daemon running?\\n' >&2; exit 1", "")
	var output strings.Builder
	_, err := composeCommandLine(t).run(t.Context(), nil, &output)
	require.EqualError(t, err, "the compose cluster needs a running Docker engine that this user can access: Cannot connect. Is the daemon running?")

	t.Setenv("PATH", t.TempDir())
	_, err = composeCommandLine(t).run(t.Context(), nil, &output)
	require.EqualError(t, err, "the compose cluster needs Docker, but the docker command is not installed")
	require.Empty(t, output.String())
	require.NoDirExists(t, "results")
}

func TestComposeSavesLogsAndRemovesEverything(t *testing.T) {
	for name, tc := range map[string]struct {
		up        string
		interrupt bool
		wantErr   string
	}{
		"start fails":       {up: "exit 1", wantErr: "start the containers: exit status 1"},
		"start interrupted": {up: "sleep 600", interrupt: true, wantErr: "start the containers: interrupted"},
		"runs fail":         {up: "true"}, // because every service has two containers
	} {
		t.Run(name, func(t *testing.T) {
			calls := stubCommands(t, `[ "$1" != ps ] || printf 'one\ntwo\n'`, "case $1 in up) "+tc.up+";; logs) echo server output;; esac")
			c, stop, done := composeCommandLine(t), make(chan struct{}), make(chan struct{})
			var code int
			var err error
			go func() {
				defer close(done)
				code, err = c.run(t.Context(), stop, io.Discard)
			}()
			if tc.interrupt {
				require.Eventually(t, func() bool { return strings.Contains(calls(), "cluster.sh up") }, time.Minute, 10*time.Millisecond)
				close(stop)
			}
			<-done
			if tc.wantErr == "" {
				require.NoError(t, err)
				require.Equal(t, exitIncomplete, code)
			} else {
				require.EqualError(t, err, tc.wantErr)
			}
			require.Regexp(t, `cluster.sh logs\n(docker ps .*\ndocker rm -f -v one two\n){2}cluster.sh down\ndocker image rm lockctl-test-\d+:dev\n$`, calls())
			logs, err := os.ReadFile(filepath.Join("results", containerLog))
			require.NoError(t, err)
			require.Equal(t, "server output\n", string(logs))
		})
	}
}

// Only a server that keeps running tests how it rejoins, and how its clients fare while it catches up.
func TestComposeRestartsOnlyZooKeeperToReconnect(t *testing.T) {
	for engine, restarts := range map[string]bool{cluster.Etcd: false, cluster.ZooKeeper: true} {
		t.Run(engine, func(t *testing.T) {
			calls := stubCommands(t, `[ "$1" != ps ] || echo one`, "")
			project, err := newProject(Options{Cluster: composeCluster}, t.TempDir(), io.Discard)
			require.NoError(t, err)
			c, err := project.Cluster(engine)
			require.NoError(t, err)
			defer func() { require.NoError(t, c.Close()) }()
			require.NoError(t, c.Server(0).Disconnect())
			require.NoError(t, c.Server(0).Reconnect())
			require.Contains(t, calls(), "docker network connect --alias ")
			require.Equal(t, restarts, strings.Contains(calls(), "docker restart one"))
		})
	}
}
