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

// A platform is what commands are built for.
type platform struct{ os, arch string }

var platforms = []platform{{"linux", "amd64"}, {"linux", "arm64"}, {"darwin", "amd64"}, {"darwin", "arm64"}}

func main() {
	log.SetFlags(0)
	log.SetPrefix("release: ")
	version := flag.String("version", "", "version to build, such as v0.2.0-rc.1 (default: the first version in CHANGELOG.md)")
	flag.Parse()
	if err := buildCommit(*version); err != nil {
		log.Fatal(err)
	}
}

// buildCommit builds the checkout's commit, if that is all there is in it.
func buildCommit(version string) error {
	top, err := output(nil, "git", "rev-parse", "--show-toplevel")
	if err != nil {
		return err
	}
	if err := os.Chdir(top); err != nil {
		return err
	}
	r, err := describe(version)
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

// build writes the release into a directory. The checksums come last, so one without them is not whole.
func (r release) build(dist string, platforms []platform) (err error) {
	if r.work, err = os.MkdirTemp("", "lockctl-release"); err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(r.work) }() // the release is good all the same
	r.dist, r.platforms = dist, platforms
	if err := os.MkdirAll(dist, 0o755); err != nil {
		return err
	}
	for _, step := range []func() error{r.compile, r.manual, r.licenses, r.archives, r.packages, r.image, r.sbom, r.writeNotes, r.checksums} {
		if err := step(); err != nil {
			return err
		}
	}
	log.Printf("built %s in %s", r.version, dist)
	return nil
}

// bin is the directory of a platform's commands, and shared that of what goes with all of them.
func (r release) bin(p platform) string { return filepath.Join(r.work, p.os+"_"+p.arch) }
func (r release) shared() string        { return filepath.Join(r.work, "shared") }

// file is one of the release, by the end of its name.
func (r release) file(end string) string { return filepath.Join(r.dist, "lockctl_"+r.version[1:]+end) }

// compile builds as "make build" does, and lets no setting of this machine have a say.
func (r release) compile() error {
	for _, p := range r.platforms {
		log.Printf("compiling for %s/%s", p.os, p.arch)
		env := []string{"GOOS=" + p.os, "GOARCH=" + p.arch, "CGO_ENABLED=0", "GOAMD64=v1", "GOARM64=v8.0", "GOFLAGS=-mod=readonly", "GOWORK=off"}
		_, err := output(env, "go", "build", "-trimpath", "-buildvcs=false", "-tags", "grpcnotrace",
			"-ldflags", "-s -w -X "+modulePath+"/internal/cli.released="+r.version, "-o", r.bin(p)+"/", "./cmd/...")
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

// output runs a program, with more in its environment.
func output(env []string, program string, args ...string) (string, error) {
	var said bytes.Buffer
	cmd := exec.Command(program, args...)
	cmd.Env, cmd.Stderr = append(os.Environ(), env...), &said
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w: %s", program, args[0], err, bytes.TrimSpace(said.Bytes()))
	}
	return strings.TrimSpace(string(out)), nil
}
