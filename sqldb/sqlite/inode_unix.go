//go:build unix

package sqlite

import (
	"fmt"
	"io/fs"
	"syscall"
)

// inode identifies a file regardless of its name.
func inode(info fs.FileInfo) string {
	stat, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return "unknown"
	}
	return fmt.Sprint(stat.Dev, stat.Ino)
}
