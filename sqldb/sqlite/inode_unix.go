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

// hardLinks returns the number of a file's names.
func hardLinks(info fs.FileInfo) int {
	stat, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return 1
	}
	return int(stat.Nlink)
}
