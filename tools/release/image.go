package main

import (
	"bytes"
	"encoding/pem"
	"io"
	"os"
	"path/filepath"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"golang.org/x/crypto/x509roots/fallback/bundle"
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
			Env:        []string{"PATH=/usr/bin"},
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

// rootFS returns the image's file system as a tar archive. None of it is writable by the image's user.
func (r release) rootFS(p platform) ([]byte, error) {
	var files []file
	for _, dir := range []string{"etc/", "etc/ssl/", "etc/ssl/certs/", "usr/", "usr/bin/", "licenses/"} {
		files = append(files, file{dir, 0o755, nil})
	}
	for _, f := range []struct {
		name, from string
		mode       int64
	}{{"usr/bin/lockctl", r.binDir(p), 0o755}, {"licenses/LICENSE", r.sharedDir(), 0o644}, {"licenses/NOTICES", r.sharedDir(), 0o644}} {
		data, err := os.ReadFile(filepath.Join(f.from, filepath.Base(f.name)))
		if err != nil {
			return nil, err
		}
		files = append(files, file{f.name, f.mode, data})
	}
	return r.tar(append(files,
		file{"etc/passwd", 0o644, []byte("nobody:x:65534:65534:nobody:/:\n")},
		file{"etc/group", 0o644, []byte("nobody:x:65534:\n")},
		file{"etc/ssl/certs/ca-certificates.crt", 0o644, rootCertificates()},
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
