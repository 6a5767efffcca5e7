//go:build !unix

package sqlite

import "io/fs"

// inode is the same for all files: Windows refuses to delete or replace a file that SQLite has open.
func inode(fs.FileInfo) string { return "unknown" }

func hardLinks(fs.FileInfo) int { return 1 }
