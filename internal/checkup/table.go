package checkup

import (
	"errors"
	"fmt"

	"github.com/lockctl/lockctl/recipes"
)

// A TableState is what a read of the lock table has shown.
type TableState int

// The states of a lock table.
const (
	TableUnusable TableState = iota // no further check can run
	TableMissing
	TableReadable
)

// CheckKey returns the error for a lock table that has no unique key on the name, or err if that is unknown.
func CheckKey(hasKey bool, err error) error {
	if err != nil || hasKey {
		return err
	}
	return fmt.Errorf("%w: the column name is not its primary key", recipes.ErrInvalid)
}

// CheckTable reports the result of reading the lock table. Unless the result is TableUnusable, the caller must then check
// the permissions. grant is the remedy if the read was denied.
func (s Scope) CheckTable(table string, err error, grant string) TableState {
	switch {
	case err == nil:
		s.OK(LockTable, "%s exists", table)
		return TableReadable
	case IsDenied(err):
		s.Add(Permissions, Critical, grant, "the user cannot read %s: %v", table, err)
		s.Unknown(LockTable, err, grant)
		return TableUnusable
	case errors.Is(err, recipes.ErrNoStore):
		s.Add(LockTable, Warning, "check the URL for typos if locks are already in use; otherwise, the first lock creates the table",
			"%s does not exist", table)
		return TableMissing
	case errors.Is(err, recipes.ErrInvalid):
		s.Add(LockTable, Critical, `create the table as "lockctl schema" shows, or point the URL at a name that is not in use`, "%s is unusable: %v", table, err)
	default:
		s.Unknown(LockTable, err, "")
	}
	s.Unknown(Permissions, err, "")
	return TableUnusable
}

// NoReplicas records that a database has no replica. Its storage may still be replicated, as by a hosting provider.
func (s Scope) NoReplicas() {
	s.Add(SingleMember, Info, "add a replica, unless the hosting provider replicates the storage or an outage is acceptable",
		"no replica is connected to the server, so there is no failover")
}

// AsyncRisk is the consequence of asynchronous replication.
const AsyncRisk = "a failover can lose acknowledged writes, and a lock can then have two holders"

// CrashRisk is the consequence of writes that are not synced to disk.
const CrashRisk = "a crash can lose acknowledged writes, and a lock can then have two holders"
