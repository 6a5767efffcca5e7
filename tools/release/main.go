// Command release builds all release artifacts into the dist directory. Run it with "make release".
//
// The build is reproducible: the same commit and Go version produce identical files on any machine.
package main

import (
	"bytes"
	"crypto/sha256"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// A platform is a build target.
type platform struct{ os, arch string }

var platforms = []platform{{"linux", "amd64"}, {"linux", "arm64"}, {"darwin", "amd64"}, {"darwin", "arm64"}}

// modfile selects the current dependencies. Those in go.mod are the oldest that the libraries support.
const modfile = "-modfile=current.mod"

func main() {
	log.SetFlags(0)
	log.SetPrefix("release: ")
	version := flag.String("version", "", "version to build, such as v0.2.0-rc.1 (default: the first version in CHANGELOG.md)")
	flag.Parse()
	if err := buildCommit(*version); err != nil {
		log.Fatal(err)
	}
}

// buildCommit builds a release from HEAD. The working tree must be clean.
func buildCommit(version string) error {
	top, err := output(nil, "git", "rev-parse", "--show-toplevel")
	if err != nil {
		return err
	}
	if err := os.Chdir(top); err != nil {
		return err
	}
	r, err := loadRelease(version)
	if err != nil {
		return err
	}
	if err := r.checkTree(); err != nil {
		return err
	}
	if err := os.RemoveAll("dist"); err != nil {
		return err
	}
	return r.build("dist", platforms)
}

// build writes the release artifacts to dist. It writes the checksums last, so their absence marks an incomplete build.
func (r release) build(dist string, platforms []platform) (err error) {
	r.work, err = os.MkdirTemp("", "lockctl-release")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(r.work) }() // a failed cleanup does not affect the release
	r.dist, r.platforms = dist, platforms
	if err := os.MkdirAll(dist, 0o755); err != nil {
		return err
	}
	for _, step := range []func() error{r.compile, r.manPages, r.licenses, r.archives, r.packages, r.image, r.sbom, r.writeNotes, r.checksums} {
		if err := step(); err != nil {
			return err
		}
	}
	log.Printf("built %s in %s", r.version, dist)
	return nil
}

// binDir holds the binaries for one platform, and sharedDir holds the platform-independent files.
func (r release) binDir(p platform) string { return filepath.Join(r.work, p.os+"_"+p.arch) }
func (r release) sharedDir() string        { return filepath.Join(r.work, "shared") }

// artifactPath returns the path of the release artifact whose name ends in suffix.
func (r release) artifactPath(suffix string) string {
	return filepath.Join(r.dist, "lockctl_"+r.version[1:]+suffix)
}

// compile builds the binaries like "make build", but overrides the local Go settings that would affect the output.
func (r release) compile() error {
	for _, p := range r.platforms {
		log.Printf("compiling for %s/%s", p.os, p.arch)
		env := []string{"GOOS=" + p.os, "GOARCH=" + p.arch, "CGO_ENABLED=0", "GOAMD64=v1", "GOARM64=v8.0", "GOFLAGS=-mod=readonly", "GOWORK=off"}
		_, err := output(env, "go", "build", modfile, "-trimpath", "-buildvcs=false", "-tags", "grpcnotrace",
			"-ldflags", "-s -w -X "+modulePath+"/cmd/internal/cmdutil.released="+r.version, "-o", r.binDir(p)+"/", "./cmd/...")
		if err != nil {
			return err
		}
	}
	return nil
}

func (r release) writeNotes() error {
	return os.WriteFile(filepath.Join(r.dist, "NOTES.md"), []byte(r.notes), 0o644)
}

func (r release) checksums() error {
	files, err := readTree(r.dist)
	if err != nil {
		return err
	}
	var sums []byte
	for _, f := range files {
		sums = fmt.Appendf(sums, "%x  %s\n", sha256.Sum256(f.data), f.name)
	}
	return os.WriteFile(filepath.Join(r.dist, "SHA256SUMS"), sums, 0o644)
}

// output runs a program with additional environment variables, and returns its trimmed standard output.
func output(env []string, program string, args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.Command(program, args...)
	cmd.Env, cmd.Stderr = append(os.Environ(), env...), &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w: %s", program, args[0], err, bytes.TrimSpace(stderr.Bytes()))
	}
	return strings.TrimSpace(string(out)), nil
}
