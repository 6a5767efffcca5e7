package sqlite

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/lockctl/lockctl/internal/input/limitfile"
	"github.com/lockctl/lockctl/recipes"
)

// checkOnePath returns an error if other processes can reach the file through another directory entry. SQLite keeps recent
// writes and its own locks next to the file, in the -wal and -shm files, so those processes would not see this one's locks.
func checkOnePath(path string) error {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return nil // the file is missing, or opening it reports the problem
	}
	const risk = "so processes that reach it by another path do not share its write-ahead log, and would not exclude each other"
	switch info, err := os.Stat(path); {
	case err != nil || !info.Mode().IsRegular():
	case isMountPoint(path):
		return fmt.Errorf("%w: the SQLite file %s is mounted without its directory, %s: mount the directory instead", recipes.ErrInvalid, path, risk)
	case hardLinks(info) > 1:
		return fmt.Errorf("%w: the SQLite file %s has several hard links, %s: replace the others with symbolic links", recipes.ErrInvalid, path, risk)
	}
	return nil
}

// mountEscaper encodes a path as /proc/self/mountinfo does.
var mountEscaper = strings.NewReplacer(" ", `\040`, "\t", `\011`, "\n", `\012`, `\`, `\134`)

// isMountPoint reports whether something is mounted at an absolute path without symbolic links. Only Linux reports that.
// Device numbers cannot, because a bind mount keeps that of its source.
func isMountPoint(path string) bool {
	mounts, _ := limitfile.Read("/proc/self/mountinfo", limitfile.Config)
	escaped := mountEscaper.Replace(path)
	for line := range strings.Lines(string(mounts)) {
		if fields := strings.Split(line, " "); len(fields) > 4 && fields[4] == escaped {
			return true
		}
	}
	return false
}
