// Command floors checks the requirements of the main module.
//
//	go -C tools run ./floors                 check go.mod against floors.txt and current.mod
//	go -C tools run ./floors -vuln [-db URL] check both modfiles for known vulnerabilities
//
// The requirements in go.mod are floors: every program that imports lockctl must use at least those versions. The file
// floors.txt lists the floors that we chose, and why. Every other requirement must follow from them. Releases are built
// from current.mod, which must never be older than go.mod.
package main

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// The files, relative to the root of the repository.
const (
	floorsFile     = "tools/floors/floors.txt"
	floorsModfile  = "go.mod"
	currentModfile = "current.mod"
)

func main() {
	vuln := flag.Bool("vuln", false, "check for known vulnerabilities")
	db := flag.String("db", "https://vuln.go.dev", "URL of the vulnerability database")
	flag.Parse()
	check := checkVersions
	if *vuln {
		check = func(root string, p policy) ([]string, error) { return checkVulnerabilities(root, p, *db) }
	}
	problems, err := run("..", check)
	if err != nil {
		problems = append(problems, err.Error())
	}
	for _, problem := range problems {
		fmt.Fprintln(os.Stderr, "floors:", problem)
	}
	if len(problems) > 0 {
		os.Exit(1)
	}
}

// run applies a check to the repository in root, and returns the problems that it finds.
func run(root string, check func(root string, p policy) ([]string, error)) ([]string, error) {
	text, err := os.ReadFile(filepath.Join(root, floorsFile))
	if err != nil {
		return nil, err
	}
	p, err := parsePolicy(string(text))
	if err != nil {
		return nil, err
	}
	return check(root, p)
}

// output runs a program in dir with additional environment variables, and returns its standard output.
func output(dir string, env []string, program string, args ...string) ([]byte, error) {
	var stderr bytes.Buffer
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Env, cmd.Stderr = dir, append(os.Environ(), env...), &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w: %s", filepath.Base(program), args[0], err, bytes.TrimSpace(stderr.Bytes()))
	}
	return out, nil
}
