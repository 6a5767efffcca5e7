package delivery

import (
	"slices"
	"time"
)

// sessionTTL is for the scenarios in which the others must outlast the session of a severed or isolated client.
const sessionTTL = 4 * time.Second

// detachedScenarios returns the scenarios for detached holds. ttl applies to those that wait for the end of a session or a lease,
// and otherTTL to the rest.
func detachedScenarios(ttl, otherTTL time.Duration) []scenario {
	return []scenario{
		{
			name:   "detached hold",
			script: "S detach; S extend; A trylock; S unlock; A lock; S detach; A unlock; A trylock; S unlock",
			grants: "S A S",
			ttl:    otherTTL,
		},
		{
			name:      "detached retry with an ID",
			script:    "S once; S abandon; A once; A await; B trylock; A unlock",
			grants:    "S A",
			ttl:       ttl,
			faultStep: 1,
			cutUntil:  4,
			onlyCuts:  true,
		},
		{
			name:      "detached acquisition is canceled",
			script:    "S detach; S unlock; A lock; A unlock",
			grants:    "S A",
			ttl:       otherTTL,
			faultStep: 1,
			cutUntil:  2,
			onlyCuts:  true,
		},
		{
			name:     "detached wait is canceled",
			script:   "A lock; S detach; A unlock; S unlock; B lock; B unlock",
			grants:   "A S B",
			ttl:      otherTTL,
			cutUntil: 4,
			onlyCuts: true,
		},
		{
			name:     "detached hold of another client",
			script:   "A detach; S extend A; B trylock; S end A; B end A; C lock; C await; C unlock",
			grants:   "A C",
			ttl:      otherTTL,
			cutUntil: 7,
		},
	}
}

// attachedScenarios is like detachedScenarios, for work that is attached to a detached hold.
func attachedScenarios(ttl, otherTTL time.Duration) []scenario {
	return []scenario{
		{
			// A late copy of the announcement must not delay the release.
			name:   "attached work ends",
			script: "A detach; S attach A; S unlock; B trylock; A unlock; B lock; B unlock",
			grants: "A S B",
			ttl:    otherTTL,
		},
		{
			name:     "attached work is released",
			script:   "A detach; S attach A; C lock; B end A; C await; S unlock; C unlock",
			grants:   "A S C",
			ttl:      ttl,
			cutUntil: 5,
			onlyCuts: true,
		},
		{
			name:      "attached work is unreachable",
			script:    "A detach; X attach A; X disconnect; C lock; S end A; B end A; C await; C unlock",
			grants:    "A X C",
			ttl:       ttl,
			faultStep: 5,
			cutUntil:  7,
			onlyCuts:  true,
		},
	}
}

// queuedDetachedScenarios are for all coordination stores.
var queuedDetachedScenarios = slices.Concat(detachedScenarios(sessionTTL, 0), attachedScenarios(sessionTTL, 0), []scenario{
	{
		name:   "detached waiter",
		script: "A lock; S resume; A unlock; S await; B trylock; S extend; S unlock; B lock; B unlock",
		grants: "A S B",
	},
})

// reaperScenarios are for the stores whose clients enforce the expiry of a detached hold.
var reaperScenarios = []scenario{
	{
		// On ZooKeeper, S reads the hold before its renewal, and the server's clock after its former expiry.
		name:       "renew beside the reaper",
		script:     "A detach 3s; S trylock; A extend; A overrun; A unlock; S lock; S unlock",
		grants:     "A S",
		delayReads: true,
		faultStep:  2,
	},
	{
		name:      "reap",
		script:    "A detach 2s; A overrun; S lock; S await; S unlock; B lock; B await; B unlock",
		grants:    "A S B",
		ttl:       sessionTTL,
		faultStep: 3,
		cutUntil:  8,
	},
}
