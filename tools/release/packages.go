package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/goreleaser/nfpm/v2"
	"github.com/goreleaser/nfpm/v2/deb"
	"github.com/goreleaser/nfpm/v2/rpm"
)

// manPages generates the compressed man pages and the shell completion scripts.
func (r release) manPages() error {
	env := []string{fmt.Sprint("SOURCE_DATE_EPOCH=", r.time.Unix()), "TZ=UTC"}
	if _, err := output(env, "go", "run", modfile, "./cmd/internal/manual/gen.go", "man", r.sharedDir()); err != nil {
		return err
	}
	dir := filepath.Join(r.sharedDir(), "man")
	pages, err := readTree(dir)
	for _, page := range pages {
		name := filepath.Join(dir, page.name)
		err = errors.Join(err, os.WriteFile(name+".gz", gzipped(page.data), 0o644), os.Remove(name))
	}
	return err
}

// packages builds the Debian and RPM packages that nfpm.yaml defines.
func (r release) packages() (err error) {
	for _, p := range r.platforms {
		if p.os == "linux" {
			err = errors.Join(err, r.pack(p, "deb", deb.Default), r.pack(p, "rpm", rpm.DefaultRPM))
		}
	}
	return err
}

func (r release) pack(p platform, format string, packager nfpm.Packager) error {
	variables := map[string]string{"ARCH": p.arch, "VERSION": r.version, "BIN": r.binDir(p), "FILES": r.sharedDir()}
	config, err := nfpm.ParseFileWithEnvMapping("tools/release/nfpm.yaml", func(name string) string { return variables[name] })
	if err != nil {
		return err
	}
	info, err := config.Get(format)
	if err != nil {
		return err
	}
	info.MTime = r.time
	out, err := os.Create(filepath.Join(r.dist, packager.ConventionalFileName(nfpm.WithDefaults(info))))
	if err != nil {
		return err
	}
	return errors.Join(packager.Package(info, out), out.Close())
}
