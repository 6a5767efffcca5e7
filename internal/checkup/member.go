package checkup

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/recipes"
)

// memberTimeout limits all checks of one member. It exceeds every driver's timeout for connecting.
const memberTimeout = 30 * time.Second

// A Member is one server of a backend. It is safe for concurrent use.
type Member struct {
	Scope
	Index int    // the position in the argument of Each
	Addr  string // as in the URL

	SkewEffect string // what a wrong clock does on this store, for the warning; set it before the checks end

	mu      sync.Mutex
	soonest *certificate // the observed certificate that is closest to expiry
	clock   *clockSample // the most precise one
}

// Each calls check concurrently for every address, and adds the findings about the connection, the certificates and the
// clock. check returns an error only if it cannot connect. Each returns the errors if every call has failed.
func (r *Report) Each(ctx context.Context, addrs []string, check func(context.Context, *Member) error) error {
	ctx, cancel := context.WithTimeout(ctx, memberTimeout)
	defer cancel()
	errs := make([]error, len(addrs))
	var checks sync.WaitGroup
	for i, addr := range addrs {
		checks.Go(func() {
			m := &Member{Scope: Scope{r, addr}, Index: i, Addr: addr}
			errs[i] = check(ctx, m)
			if errs[i] != nil {
				m.observeRejected(errs[i])
				m.Add(Connection, Warning, r.connectionRemedy(errs[i]), "%v", errs[i])
			} else {
				m.OK(Connection, "the server responds")
			}
			m.checkCertificate(time.Now(), errs[i] == nil)
			m.checkClock()
		})
	}
	checks.Wait()
	if slices.Contains(errs, nil) {
		return nil
	}
	return oneline.Join(errs...)
}

// WithRemedy returns the error for a server that is unavailable for a reason that the driver knows how to fix.
func WithRemedy(err error, remedy string) error {
	return remedyError{errorOfKind{err, recipes.ErrUnavailable}, remedy}
}

// Lagging returns the error for a member that responds, but does not keep up with its cluster.
func Lagging(err error) error {
	return WithRemedy(err, "check the member's disk, CPU and link to the leader, and then restart or replace it; if all members lag, check the leader")
}

type remedyError struct {
	errorOfKind
	remedy string
}

func (r *Report) connectionRemedy(err error) string {
	var known remedyError
	switch {
	case errors.As(err, &known):
		return known.remedy
	case IsDenied(err):
		return "correct the credentials, or grant the user access"
	case errors.Is(err, recipes.ErrInvalid):
		return "correct the URL"
	case r.Engine == "etcd", r.Engine == "zookeeper": // a member is silent while it has no leader
		return "correct the address if it is mistyped; otherwise, restore the server, the network path to it, or the cluster's quorum"
	case r.Engine == "sqlite":
		return "correct the path, or repair the file"
	}
	return "correct the address if it is mistyped; otherwise, restore the server or the network path to it"
}

// SameCluster checks that all addresses lead to one cluster. clusters has the name of each address's cluster, or "" if
// that is unknown or the server is unreachable. SameCluster returns false if it finds several clusters.
func (r *Report) SameCluster(addrs, clusters []string) bool {
	members, known := map[string][]string{}, 0
	for i, cluster := range clusters {
		if cluster != "" {
			members[cluster] = append(members[cluster], addrs[i])
			known++
		}
	}
	var groups []string
	for _, cluster := range slices.Sorted(maps.Keys(members)) {
		groups = append(groups, cluster+" at "+strings.Join(members[cluster], ", "))
	}
	switch {
	case len(groups) > 1:
		r.Add(MixedClusters, Critical, "list only the servers of one cluster, and use the same list in every client",
			"the URL leads to different clusters, so two clients can hold the same lock: %s", strings.Join(groups, "; "))
	case known > 1:
		r.OK(MixedClusters, "%s", groups[0])
	}
	return len(groups) <= 1
}

// Voters is like CheckVoters, for a URL whose listed members have all responded.
//
// Deprecated: Use CheckVoters.
func (r *Report) Voters(voters, listed int) { r.CheckVoters(voters, listed, 0) }

// CheckVoters checks a consensus cluster. active distinct voters have responded, and unreachable of the URL's addresses have not.
func (r *Report) CheckVoters(voters, active, unreachable int) {
	r.mu.Lock()
	r.voters = voters
	r.mu.Unlock()
	if voters > 2 && active < voters && unreachable == 0 {
		r.Unverified(SingleMember, "run the check with a URL that lists every member",
			"the cluster has %d voting members, but the URL leads to only %d of them, so others may be down", voters, active)
	} else {
		r.CheckMembers(voters, active)
	}
	if voters > 1 {
		r.CheckListed(voters, active+unreachable) // each unreachable address presumably is another member
	}
}

// CheckListed checks that the URL lists all voting members.
func (r *Report) CheckListed(voters, listed int) {
	if listed < voters {
		r.Add(UnlistedMembers, Warning, "list every member in the URL, unless the address is that of a load balancer",
			"the URL lists %d of %d members; the others were not checked, and a new client cannot fall back to them", listed, voters)
	} else {
		r.OK(UnlistedMembers, "the URL has an address for every member")
	}
}

// HasOneMember reports whether a consensus cluster has only one voting member, and whether its size is known.
func (r *Report) HasOneMember() (single, known bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.voters == 1, r.voters > 0
}
