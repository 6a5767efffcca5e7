//go:build !unix

package sqlitefile

import "os"

// access permits everything, which leaves the checks to SQLite.
func access(string, uint32) error { return nil }

func lockShared(*os.File) error { return nil }
