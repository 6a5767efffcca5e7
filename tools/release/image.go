package main

import (
	"bytes"
	"encoding/pem"
	"io"
	"os"
	"path/filepath"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// The image has the same layout as the one in compose/Dockerfile.
const (
	// dataDir is the only directory that the image's user owns. A volume that is mounted there inherits the owner. It also
	// serves for temporary files, which SQLite needs for large results, because the root file system may be read-only.
	dataDir = "var/lib/lockctl/"
	// nobody is the ID of the image's user and group.
	nobody = 65534
)

// image writes an OCI archive with a multi-platform Linux image. It needs no container engine or registry.
func (r release) image() error {
	var index v1.ImageIndex = empty.Index
	for _, p := range r.platforms {
		if p.os != "linux" {
			continue
		}
		image, err := r.imageFor(p)
		if err != nil {
			return err
		}
		index = mutate.AppendManifests(index, mutate.IndexAddendum{
			Add: image, Descriptor: v1.Descriptor{Platform: &v1.Platform{OS: p.os, Architecture: p.arch}},
		})
	}
	dir, err := layout.Write(filepath.Join(r.work, "image"), mutate.AppendManifests(empty.Index, mutate.IndexAddendum{
		Add: index, Descriptor: v1.Descriptor{Annotations: map[string]string{"org.opencontainers.image.ref.name": "lockctl:" + r.version}},
	}))
	if err != nil {
		return err
	}
	files, err := readTree(string(dir))
	if err != nil {
		return err
	}
	archive, err := r.tar(files)
	if err != nil {
		return err
	}
	return os.WriteFile(r.artifactPath("_image.tar"), archive, 0o644)
}

func (r release) imageFor(p platform) (v1.Image, error) {
	root, err := r.rootFS(p)
	if err != nil {
		return nil, err
	}
	layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(root)), nil },
		tarball.WithMediaType(types.OCILayer), tarball.WithCompressedCaching)
	if err != nil {
		return nil, err
	}
	base := mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON)
	base, err = mutate.ConfigFile(base, &v1.ConfigFile{
		OS: p.os, Architecture: p.arch, Created: v1.Time{Time: r.time}, RootFS: v1.RootFS{Type: "layers"},
		Config: v1.Config{
			Entrypoint: []string{"/usr/bin/lockctl"},
			Env:        []string{"PATH=/usr/bin", "TMPDIR=/" + strings.TrimSuffix(dataDir, "/")},
			User:       "65534:65534", // numeric, so that Kubernetes can verify runAsNonRoot
			Labels: map[string]string{
				"org.opencontainers.image.source":   "https://" + modulePath,
				"org.opencontainers.image.version":  r.version,
				"org.opencontainers.image.revision": r.commit,
				"org.opencontainers.image.licenses": "Apache-2.0",
			},
		},
	})
	if err != nil {
		return nil, err
	}
	return mutate.AppendLayers(base, layer)
}

// rootFS returns the image's file system as a tar archive.
func (r release) rootFS(p platform) ([]byte, error) {
	var files []file
	for _, dir := range []string{"etc/", "etc/ssl/", "etc/ssl/certs/", "usr/", "usr/bin/", "licenses/", "var/", "var/lib/"} {
		files = append(files, file{name: dir, mode: 0o755})
	}
	for _, f := range []struct {
		name, from string
		mode       int64
	}{{"usr/bin/lockctl", r.binDir(p), 0o755}, {"licenses/LICENSE", r.sharedDir(), 0o644}, {"licenses/NOTICES", r.sharedDir(), 0o644}} {
		data, err := os.ReadFile(filepath.Join(f.from, filepath.Base(f.name)))
		if err != nil {
			return nil, err
		}
		files = append(files, file{name: f.name, mode: f.mode, data: data})
	}
	return r.tar(append(files,
		file{name: dataDir, mode: 0o755, owner: nobody},
		file{name: "etc/passwd", mode: 0o644, data: []byte("nobody:x:65534:65534:nobody:/:\n")},
		file{name: "etc/group", mode: 0o644, data: []byte("nobody:x:65534:\n")},
		file{name: "etc/ssl/certs/ca-certificates.crt", mode: 0o644, data: rootCertificates()},
	))
}

// rootCertificates returns Mozilla's CA bundle, as pinned in go.mod. The build machine's bundle is not reproducible.
func rootCertificates() (all []byte) {
	for root := range bundle.Roots() {
		if root.Constraint == nil { // a PEM file cannot express partial trust
			all = append(all, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate})...)
		}
	}
	return all
}
