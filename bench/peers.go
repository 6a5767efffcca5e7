package main

import (
	"context"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockctl/lockctl/bench/internal/report"
	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
)

// peerFiles holds the contenders that are written in other languages. Each takes the server addresses, a path and the
// number of clients as its first arguments, and prints "ready" once every client has a session. Each input line is a
// number of milliseconds to run for. The program replies with one line: an unsorted JSON array of at least two grant
// times, in nanoseconds since the round started. The program exits at the end of its input.
//
//go:embed peers
var peerFiles embed.FS

const peerTimeout = time.Minute

// A peerRunner runs a contender in a separate process.
type peerRunner struct{ process *process }

func startPeer(cmd *exec.Cmd) (runner, error) {
	p, err := startProcess(cmd)
	if err != nil {
		return nil, err
	}
	if _, err := p.readLine(peerTimeout); err != nil {
		return nil, errors.Join(err, p.stop())
	}
	return &peerRunner{p}, nil
}

func (p *peerRunner) measure(_ context.Context, d time.Duration) ([]time.Duration, error) {
	if err := p.process.writeLine(strconv.FormatInt(d.Milliseconds(), 10)); err != nil {
		return nil, err
	}
	line, err := p.process.readLine(d + peerTimeout)
	if err != nil {
		return nil, err
	}
	return parseGrantTimes(line)
}

func (p *peerRunner) close() error { return p.process.stop() }

func parseGrantTimes(line string) ([]time.Duration, error) {
	var times []time.Duration
	if err := json.Unmarshal([]byte(line), &times); err != nil {
		return nil, fmt.Errorf("parse the contender's output: %w", err)
	}
	return sorted(times), nil
}

// peerArgs returns the arguments that every program in peerFiles takes.
func peerArgs(env benchEnv, namespace string) []string {
	return []string{strings.Join(env.backend.addrs(), ","), "/" + namespace + "/" + env.name, strconv.Itoa(env.clients)}
}

func extractPeerFile(dir, name string) (string, error) {
	data, err := peerFiles.ReadFile("peers/" + name)
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, name)
	return path, os.WriteFile(path, data, 0o600)
}

// jarDir is where Debian packages install jars.
const jarDir = "/usr/share/java"

// curatorJars come from Debian's libcurator-recipes-java package and its dependencies.
var curatorJars = []string{"curator-recipes", "curator-framework", "curator-client", "guava"}

// curator returns an open function that compiles and starts the named Java program, with extra as its last arguments.
func curator(program string, extra ...string) func(ctx context.Context, env benchEnv) (runner, error) {
	return func(ctx context.Context, env benchEnv) (runner, error) {
		for _, jar := range curatorJars {
			if _, err := os.Stat(filepath.Join(jarDir, jar+".jar")); err != nil {
				return nil, testserver.NotInstalledError("Curator is not installed: " + err.Error())
			}
		}
		classPath, err := zkserver.FindClassPath(curatorJars...)
		if err != nil {
			return nil, err
		}
		classes, err := env.workspace.buildOnce(program, func(dir string) (string, error) {
			javac, err := testserver.LookPath("javac")
			if err != nil {
				return "", err
			}
			source, err := extractPeerFile(dir, program+".java")
			if err != nil {
				return "", err
			}
			return dir, runQuietly(exec.CommandContext(ctx, javac, "-d", dir, "-cp", classPath, source))
		})
		if err != nil {
			return nil, err
		}
		args := append([]string{
			"-cp", classes + string(os.PathListSeparator) + classPath, "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", program,
		}, peerArgs(env, strings.ToLower(program))...)
		return startPeer(exec.Command("java", append(args, extra...)...))
	}
}

// kazooPython returns a Python interpreter that can import kazoo. Distribution packages install kazoo for the system's
// interpreter, which may not be the first in PATH.
func kazooPython(ctx context.Context) (string, error) {
	for _, python := range []string{"python3", "/usr/bin/python3"} {
		if exec.CommandContext(ctx, python, "-c", "import kazoo").Run() == nil {
			return python, nil
		}
	}
	return "", testserver.NotInstalledError("kazoo is not installed")
}

// kazoo returns an open function that starts the named Python script, with extra as its last arguments.
func kazoo(name string, extra ...string) func(ctx context.Context, env benchEnv) (runner, error) {
	return func(ctx context.Context, env benchEnv) (runner, error) {
		python, err := kazooPython(ctx)
		if err != nil {
			return nil, err
		}
		script, err := env.workspace.buildOnce(name, func(dir string) (string, error) { return extractPeerFile(dir, name) })
		if err != nil {
			return nil, err
		}
		return startPeer(exec.Command(python, slices.Concat([]string{script}, peerArgs(env, "kazoo"), extra)...))
	}
}

// peerVersions returns the versions of the installed ZooKeeper libraries.
func peerVersions(ctx context.Context) []report.Fact {
	var facts []report.Fact
	if matches, _ := filepath.Glob(filepath.Join(jarDir, "curator-recipes-*.jar")); len(matches) > 0 {
		version := strings.TrimSuffix(strings.TrimPrefix(filepath.Base(matches[0]), "curator-recipes-"), ".jar")
		facts = append(facts, report.Fact{Name: "Apache Curator", Value: version + ", on " + javaVersion(ctx)})
	}
	if python, err := kazooPython(ctx); err == nil {
		script := "import kazoo, platform; print(kazoo.__version__ + ', on Python ' + platform.python_version())"
		if out, err := exec.CommandContext(ctx, python, "-c", script).Output(); err == nil {
			facts = append(facts, report.Fact{Name: "kazoo", Value: strings.TrimSpace(string(out))})
		}
	}
	return facts
}

func javaVersion(ctx context.Context) string {
	out, err := exec.CommandContext(ctx, "java", "--version").Output()
	if err != nil {
		return "an unknown Java version"
	}
	first, _, _ := strings.Cut(string(out), "\n")
	return first
}
