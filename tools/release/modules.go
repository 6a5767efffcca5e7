package main

import (
	"debug/buildinfo"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	cdx "github.com/CycloneDX/cyclonedx-go"
)

// stdlib is the name that vulnerability scanners use for the Go standard library.
const stdlib = "stdlib"

// modules returns the versions of all linked modules by path, from the build information in the binaries.
func (r release) modules() (map[string]string, error) {
	versions := map[string]string{}
	for _, p := range r.platforms {
		commands, err := os.ReadDir(r.binDir(p))
		if err != nil {
			return nil, err
		}
		for _, command := range commands {
			info, err := buildinfo.ReadFile(filepath.Join(r.binDir(p), command.Name()))
			if err != nil {
				return nil, err
			}
			versions[stdlib] = strings.TrimPrefix(info.GoVersion, "go")
			for _, m := range info.Deps {
				versions[m.Path] = m.Version
			}
		}
	}
	return versions, nil
}

// sbom writes a software bill of materials in CycloneDX format.
func (r release) sbom() error {
	modules, err := r.modules()
	if err != nil {
		return err
	}
	component := func(kind cdx.ComponentType, path, version string) cdx.Component {
		url := "pkg:golang/" + path + "@" + strings.ReplaceAll(version, "+", "%2B")
		return cdx.Component{BOMRef: url, Type: kind, Name: path, Version: version, PackageURL: url}
	}
	var libraries []cdx.Component
	for _, path := range slices.Sorted(maps.Keys(modules)) {
		libraries = append(libraries, component(cdx.ComponentTypeLibrary, path, modules[path]))
	}
	bom := cdx.NewBOM()
	bom.Metadata = &cdx.Metadata{Timestamp: r.time.Format(time.RFC3339), Component: new(component(cdx.ComponentTypeApplication, modulePath, r.version))}
	bom.Components = &libraries
	out, err := os.Create(r.artifactPath("_sbom.cdx.json"))
	if err != nil {
		return err
	}
	return errors.Join(cdx.NewBOMEncoder(out, cdx.BOMFileFormatJSON).SetPretty(true).EncodeVersion(bom, cdx.SpecVersion1_5), out.Close())
}

var licenseFile = regexp.MustCompile(`(?i)^(licen[sc]e|copying|notice)`)

// licenses writes the project's license and those of its dependencies, most of which must accompany a binary.
func (r release) licenses() error {
	modules, err := r.modules()
	if err != nil {
		return err
	}
	delete(modules, stdlib) // golang.org/x has the same license, and some Go installations lack the file
	dirs, err := output(nil, "go", append([]string{"list", modfile, "-m", "-f", "{{.Path}} {{.Dir}}"}, slices.Sorted(maps.Keys(modules))...)...)
	if err != nil {
		return err
	}
	var notices []byte
	for line := range strings.SplitSeq(dirs, "\n") {
		path, dir, _ := strings.Cut(line, " ")
		entries, err := os.ReadDir(dir)
		if err != nil {
			return err
		}
		for _, e := range entries {
			if e.IsDir() || !licenseFile.MatchString(e.Name()) {
				continue
			}
			text, err := os.ReadFile(filepath.Join(dir, e.Name()))
			if err != nil {
				return err
			}
			notices = fmt.Appendf(notices, "==== %s %s: %s\n\n%s\n", path, modules[path], e.Name(), text)
		}
	}
	own, err := os.ReadFile("LICENSE")
	return errors.Join(err, os.WriteFile(filepath.Join(r.sharedDir(), "LICENSE"), own, 0o644), os.WriteFile(filepath.Join(r.sharedDir(), "NOTICES"), notices, 0o644))
}
