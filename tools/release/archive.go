package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// A file is an archive entry. A directory's name ends with a slash.
type file struct {
	name  string
	mode  int64
	data  []byte
	owner int // the user and group ID
}

// archives writes a .tar.gz archive for each platform.
func (r release) archives() error {
	for _, p := range r.platforms {
		files, err := readTree(r.binDir(p), r.sharedDir())
		if err != nil {
			return err
		}
		archive, err := r.tar(files)
		if err != nil {
			return err
		}
		if err := os.WriteFile(r.artifactPath("_"+p.os+"_"+p.arch+".tar.gz"), gzipped(archive), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// readTree returns the files under each directory in lexical order, with modes that do not depend on the umask.
func readTree(dirs ...string) (files []file, err error) {
	for _, dir := range dirs {
		err = errors.Join(err, fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
			if err != nil || entry.IsDir() {
				return err
			}
			info, err := entry.Info()
			if err != nil {
				return err
			}
			f := file{name: name, mode: 0o644}
			if info.Mode()&0o100 != 0 {
				f.mode = 0o755
			}
			f.data, err = os.ReadFile(filepath.Join(dir, name))
			files = append(files, f)
			return err
		}))
	}
	return files, err
}

// tar returns an archive of files, all owned by root.
func (r release) tar(files []file) ([]byte, error) {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, f := range files {
		header := &tar.Header{Name: f.name, Mode: f.mode, Uid: f.owner, Gid: f.owner, Size: int64(len(f.data)), ModTime: r.time}
		if strings.HasSuffix(f.name, "/") {
			header.Typeflag = tar.TypeDir
		}
		if err := w.WriteHeader(header); err != nil {
			return nil, err
		}
		if _, err := w.Write(f.data); err != nil {
			return nil, err
		}
	}
	err := w.Close()
	return archive.Bytes(), err
}

func gzipped(data []byte) []byte {
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	_, _ = w.Write(data) // writing to a buffer cannot fail
	_ = w.Close()
	return packed.Bytes()
}
