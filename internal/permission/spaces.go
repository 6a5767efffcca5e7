package permission

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lockctl/lockctl/recipes/driver"
)

// The actions on etcd and ZooKeeper. Their object is a space, or "" for the root.
const (
	Read      = "read"
	ReadWrite = "readwrite"
	// EverySpace is the object for all nodes below a ZooKeeper root, which have their own ACLs.
	EverySpace = "*"
)

// consoleAcks is the space of the console's acknowledgements.
const consoleAcks = "ack"

// A spaceRow lists the spaces that some uses write. All uses also read the root.
type spaceRow struct {
	uses   []Use
	spaces []string
}

func spaceRows() []spaceRow {
	const lock, wait, inbox, act = driver.SpaceLock, driver.SpaceWait, driver.SpaceInbox, driver.SpaceAct
	one := func(use Use, spaces ...string) spaceRow { return spaceRow{[]Use{use}, spaces} }
	return []spaceRow{
		{[]Use{Locks, Elections}, []string{lock, wait, inbox}},
		one(Detached, lock, wait, inbox, driver.SpaceCanceled, act),
		one(Semaphores, lock, wait, inbox, driver.SpaceLimit),
		one(Builds, lock, wait, inbox, driver.SpaceBuild, act),
		one(Jobs, lock, wait, inbox, driver.SpaceJob, driver.SpaceJobControl, act),
		one(Queues, driver.SpaceItem, driver.SpaceClaim, driver.SpaceTurn),
		one(Producers, driver.SpaceItem),
		one(Limits, driver.SpaceRate, driver.SpaceRefused),
		one(Once, driver.SpaceOnce, driver.SpaceRetention, driver.SpaceRecord),
		one(Registers, driver.SpaceRegister),
		one(Counters, driver.SpaceCounter),
		one(Latches, driver.SpaceLatch),
		one(Barriers, driver.SpaceBarrier),
		one(DoubleBarriers, driver.SpaceDoubleBarrier, driver.SpaceRound),
		one(Groups, driver.SpaceGroup),
		one(Partitions, driver.SpacePartition, driver.SpaceShard),
		one(View),
		one(Ask, inbox, act),
		one(Break, lock, wait, inbox, act),
		one(Freeze, driver.SpaceFreeze, act),
		one(ControlJobs, driver.SpaceJobControl, wait, inbox, act),
		one(EditQueues, driver.SpaceItem, driver.SpaceClaim, act),
		one(Acknowledge, consoleAcks, act),
		one(Audit, act),
		one(Estimates, driver.SpaceHoldTime),
	}
}

// needsSession reports whether the uses write entries that belong to a session.
func (r spaceRow) needsSession() bool {
	return slices.ContainsFunc(r.spaces, func(space string) bool {
		return !driver.Queue{Space: space, Name: driver.PartSeparator}.IsRegister() // such a claim is a queue's pause
	})
}

func (r spaceRow) row(more ...string) Row {
	needs := []Permission{{Read, ""}}
	for _, space := range slices.Concat(r.spaces, more) {
		needs = append(needs, Permission{ReadWrite, space})
	}
	return row(r.uses, needs)
}

// Etcd returns the table for etcd. An object is the prefix ROOT/SPACE/.
func Etcd() Store {
	s := Store{Grant: func(role string, permissions []Permission) (commands []string) {
		for _, p := range permissions {
			prefix := strings.TrimSuffix("/locks/"+p.Object, "/") + "/"
			commands = append(commands, fmt.Sprintf("etcdctl role grant-permission %s %s %s --prefix", role, p.Action, prefix))
		}
		return commands
	}}
	for _, r := range spaceRows() {
		if r.needsSession() {
			s.Rows = append(s.Rows, r.row("session", "tail"))
		} else {
			s.Rows = append(s.Rows, r.row())
		}
	}
	return s
}

// ZooKeeper returns the table for ZooKeeper. An object is the node ROOT/SPACE with its descendants.
func ZooKeeper() Store {
	s := Store{Grant: func(role string, permissions []Permission) (commands []string) {
		for _, p := range permissions {
			node, letters := strings.TrimSuffix("/locks/"+p.Object, "/"), map[string]string{Read: "r", ReadWrite: "cdrw"}[p.Action]
			commands = append(commands, fmt.Sprintf(`create %s "" sasl:admin:cdrwa,sasl:%s:%s`, node, role, letters))
		}
		return commands
	}}
	for _, r := range spaceRows() {
		if slices.Contains(r.uses, View) {
			s.Rows = append(s.Rows, row(r.uses, r.row().Needs, on(EverySpace, Read)))
		} else {
			s.Rows = append(s.Rows, r.row())
		}
	}
	return s
}
