package sqlite

import (
	"path/filepath"
	"strings"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/database/sqlitefile"
	"github.com/lockctl/lockctl/sqldb"
)

// Identify returns the identity of the data that a URL selects, without connecting. It is not intended for other programs.
func Identify(rawURL string) (id backendurl.Identity, err error) {
	file, o, err := parseURL(backendurl.WithoutPasswordFile(rawURL), nil)
	if err != nil {
		return id, err
	}
	table, err := o.TableName()
	if err != nil {
		return id, err
	}
	table = strings.TrimPrefix(strings.ToLower(table), "main.")
	if standard, _ := new(sqldb.Options).TableName(); table != standard {
		id = id.With("table", table)
	}
	id.Path = file
	if file != sqlitefile.Memory {
		file, err = filepath.Abs(file)
		id.Path = filepath.ToSlash(followLinks(file))
	}
	return id, err
}

// followLinks resolves the symbolic links in the part of a path that exists.
func followLinks(path string) string {
	if resolved, err := filepath.EvalSymlinks(path); err == nil {
		return resolved
	}
	if dir := filepath.Dir(path); dir != path {
		return filepath.Join(followLinks(dir), filepath.Base(path))
	}
	return path
}
