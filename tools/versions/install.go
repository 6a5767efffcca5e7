package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// A source provides a server. Its String method names it in the table.
type source interface {
	fmt.Stringer
	// install installs the server if necessary. It returns the path of the program, or "" for the one that the tests
	// use by default.
	install(ctx context.Context, r runner) (string, error)
}

// A bundled server comes with the module's dependencies or with "make setup".
type bundled string

func (b bundled) String() string { return string(b) }

func (bundled) install(context.Context, runner) (string, error) { return "", nil }

// A debian server is a package that "make setup" installs.
type debian struct {
	pkg  string
	file string // exists if the package is installed
}

func (debian) String() string { return "Debian" }

func (d debian) install(context.Context, runner) (string, error) {
	if _, err := os.Stat(d.file); err != nil {
		return "", fmt.Errorf("%w; install the Debian package %s", err, d.pkg)
	}
	return "", nil
}

// A conda server is a package from conda-forge.
type conda struct{ pkg, version, program string }

var errNoMicromamba = errors.New("this server comes from conda-forge, and micromamba is not in PATH; " +
	"install it as https://mamba.readthedocs.io describes")

func (conda) String() string { return "conda-forge" }

func (c conda) install(ctx context.Context, r runner) (string, error) {
	cache := r.cache
	if c.pkg == "postgresql" && os.Getuid() == 0 {
		// PostgreSQL refuses to run as root, and other users cannot read root's home directory.
		cache = "/var/cache"
	}
	prefix := filepath.Join(cache, "lockctl", "servers", c.pkg+"-"+c.version)
	program := filepath.Join(prefix, "bin", c.program)
	complete := filepath.Join(prefix, ".installed") // distinguishes an interrupted installation
	if _, err := os.Stat(complete); err == nil {
		return program, nil
	}
	micromamba, err := exec.LookPath("micromamba")
	if err != nil {
		return "", errNoMicromamba
	}
	if err := os.RemoveAll(prefix); err != nil {
		return "", err
	}
	fmt.Fprintf(r.out, "installing %s %s into %s\n", c.pkg, c.version, prefix)
	cmd := r.command(ctx, micromamba, "create", "--yes", "--quiet", "--prefix", prefix,
		"--override-channels", "--channel", "conda-forge", c.pkg+"=="+c.version, "tzdata") // older PostgreSQL packages omit this dependency
	if err := cmd.Run(); err != nil {
		return "", fmt.Errorf("micromamba could not install %s %s: %w", c.pkg, c.version, err)
	}
	if _, err := exec.LookPath(program); err != nil {
		return "", err
	}
	return program, os.WriteFile(complete, nil, 0o644)
}

// builtKubernetes is the API server that "make kubernetes" builds.
type builtKubernetes struct{}

func (builtKubernetes) String() string { return "Go module" }

func (builtKubernetes) install(ctx context.Context, r runner) (string, error) {
	if err := r.command(ctx, "./tools/kubernetes.sh", "build").Run(); err != nil {
		return "", fmt.Errorf("build kube-apiserver: %w", err)
	}
	return filepath.Join(r.cache, "lockctl", "kubernetes", "kube-apiserver"), nil
}
