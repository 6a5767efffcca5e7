package checkup

import (
	"context"
	"time"
)

// stallTime is how long a commit must wait for a replica before replication counts as stalled.
const stallTime = 2 * time.Second

// CommitsProceed checks for a synchronous replica that is connected but silent. It adds a finding if it returns false.
// waiting returns "" if no commit is waiting for a replica, and otherwise a value that changes when the commit completes.
func (s Scope) CommitsProceed(ctx context.Context, waiting func() (string, error)) bool {
	first, err := waiting()
	deadline := time.Now().Add(stallTime)
	for latest := first; err == nil && first != "" && latest == first; latest, err = waiting() {
		if time.Now().After(deadline) {
			s.Add(Replication, Critical, "restore the replica or the network path to it",
				"a commit has waited more than %v for a replica's acknowledgment, so writes are blocked", stallTime)
			return false
		}
		select {
		case <-ctx.Done(): // the next call of waiting fails
		case <-time.After(stallTime / 20):
		}
	}
	if err != nil {
		s.Unknown(Replication, err, "")
	}
	return err == nil
}

// CheckMembers checks whether a cluster that needs a majority can lose a member. active of its voters are working.
func (s Scope) CheckMembers(voters, active int) {
	const remedy = "run three or five members on separate machines"
	switch {
	case voters == 1:
		s.Add(SingleMember, Warning, remedy, "the cluster has one member, so there is no failover, and losing its disk loses all data")
	case voters == 2:
		s.Add(SingleMember, Warning, remedy, "the cluster has two members, so it stops if either one fails")
	case active < voters:
		quorum, effect := voters/2+1, ""
		if active == quorum {
			effect = ", so one more failure can stop it"
		}
		s.Add(SingleMember, Warning, "restore or replace the other members",
			"only %d of %d voting members are known to be working, and the cluster needs %d%s", active, voters, quorum, effect)
	default:
		s.OK(SingleMember, "all %d voting members are working", voters)
	}
}
