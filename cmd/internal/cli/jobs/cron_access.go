package jobs

import (
	"errors"
	"fmt"
	"os"
	"os/user"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// A fileAccess describes who can change a crontab.
type fileAccess struct {
	owner, linkOwner uint32 // the same unless the path is a symbolic link
	groupWritable    bool   // by another group than root's, or through an ACL
	worldWritable    bool
	readOnlyMount    bool
}

// readAccess describes the file that was opened at path.
func readAccess(path string, info os.FileInfo) fileAccess {
	stat, _ := info.Sys().(*syscall.Stat_t)
	_, noACL := unix.Getxattr(path, "system.posix_acl_access", nil)
	a := fileAccess{
		owner: stat.Uid, linkOwner: stat.Uid,
		groupWritable: info.Mode()&0o020 != 0 && (stat.Gid != 0 || noACL == nil),
		worldWritable: info.Mode()&0o002 != 0,
		readOnlyMount: errors.Is(unix.Access(path, unix.W_OK), unix.EROFS),
	}
	var link unix.Stat_t
	if unix.Lstat(path, &link) == nil {
		a.linkOwner = link.Uid
	}
	return a
}

// checkEditors refuses a file through which another user could run commands with more privileges than they have. A service's own
// user runs code that a deploying user owns in any case, so only root restricts the owner and the group.
func (l *cronLoader) checkEditors(a fileAccess) error {
	// A container's mount has the host's owner and mode. With systemd, the same file is writable outside the service.
	if a.readOnlyMount && l.env.Getenv("INVOCATION_ID") == "" {
		return nil
	}
	runsAs := "root"
	mayOwn := func(uid uint32) bool { return uid == 0 }
	if l.spoolUser != "" && !l.userColumn {
		runsAs = l.spoolUser
		mayOwn = func(uid uint32) bool {
			account, err := user.Lookup(l.spoolUser)
			return uid == 0 || err != nil || account.Uid == strconv.Itoa(int(uid)) // an unknown user has its own error
		}
	}
	const otherwise = "or mount it read-only in a container"
	switch {
	case a.worldWritable:
		return errors.New("every user can edit this file, and thus run commands as another user; use chmod go-w, " + otherwise)
	case os.Geteuid() != 0:
	case !mayOwn(a.owner) || !mayOwn(a.linkOwner):
		return fmt.Errorf("another user owns this file or its link, and thus can run commands as %s; use chown -h %[1]s, run lockctl as that user, %s", runsAs, otherwise)
	case a.groupWritable:
		return fmt.Errorf("a group can edit this file, and thus run commands as %s; use chmod g-w, %s", runsAs, otherwise)
	}
	return nil
}
