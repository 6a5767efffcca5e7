package permission

import "slices"

// A Use is a recipe, or something else that a role does. Its value appears in users' flags, so it never changes.
type Use string

// The uses.
const (
	Locks          Use = "locks"
	Elections      Use = "elections"
	Detached       Use = "detached-holds"
	Semaphores     Use = "semaphores"
	Builds         Use = "builds"
	Jobs           Use = "jobs"
	Queues         Use = "queues"
	Producers      Use = "producers"
	Limits         Use = "limits"
	Once           Use = "once"
	Registers      Use = "registers"
	Counters       Use = "counters"
	Latches        Use = "latches"
	Barriers       Use = "barriers"
	DoubleBarriers Use = "double-barriers"
	Groups         Use = "groups"
	Partitions     Use = "partitions"

	View        Use = "view"
	Ask         Use = "ask"
	Break       Use = "break"
	Freeze      Use = "freeze"
	ControlJobs Use = "control-jobs"
	EditQueues  Use = "edit-queues"
	Acknowledge Use = "acknowledge"
	Audit       Use = "audit"
	Estimates   Use = "estimates"

	Enqueue       Use = "enqueue"
	Notifications Use = "notifications"
	Prune         Use = "prune"
	Setup         Use = "setup"
)

// A description explains a use on the reference page.
type description struct {
	use    Use
	covers string
}

var recipes = []description{
	{Locks, "`hold`; mutexes, read-write locks, `Multi` and pools"},
	{Elections, "`elect`"},
	{Detached, "`acquire`, `renew`, `release` and the lock API"},
	{Semaphores, "Semaphores and concurrency limits"},
	{Builds, "Locks with `--build` or `--rollback`"},
	{Jobs, "`job` and `cron`"},
	{Queues, "Adding and taking work items"},
	{Producers, "Only adding work items"},
	{Limits, "Rate limits"},
	{Once, "`Once`"},
	{Registers, "Registers"},
	{Counters, "Counters"},
	{Latches, "Latches"},
	{Barriers, "Barriers"},
	{DoubleBarriers, "Double barriers"},
	{Groups, "Groups, and a client's reports that it is near one of its limits"},
	{Partitions, "Partitions"},
}

// others are the uses of operators, and the optional features of some stores.
var others = []description{
	{View, "`ls`, `show`, `watch`, `problems`, `history` and the console"},
	{Ask, "Release requests, and the check of `why` that a holder responds"},
	{Break, "`break`"},
	{Freeze, "`freeze` and `unfreeze`"},
	{ControlJobs, "Pausing and resuming jobs, and manual runs"},
	{EditQueues, "Pausing and resuming work queues, and reviving and removing items"},
	{Acknowledge, "Acknowledging problems in the console"},
	{Audit, "The audit entries of `rm`, `set`, `--override-freeze` and other changes, which also need the recipe's permissions"},
	{Estimates, "Storing hold times, from which waits are estimated"},
	{Enqueue, "Adding work items in a SQL transaction"},
	{Notifications, "Waking waiters and watches, which otherwise poll"},
	{Prune, "Removing the records of released locks"},
	{Setup, "Creating the tables on first use"},
}

// Uses returns all uses, the recipes first.
func Uses() (uses []Use) {
	for _, d := range slices.Concat(recipes, others) {
		uses = append(uses, d.use)
	}
	return uses
}

// IsRecipe reports whether applications use u to coordinate.
func (u Use) IsRecipe() bool {
	return slices.ContainsFunc(recipes, func(d description) bool { return d.use == u })
}

// writers returns the uses that change a full store, and that a database cannot distinguish.
func writers() []Use {
	return slices.DeleteFunc(Uses(), func(u Use) bool { return slices.Contains([]Use{View, Enqueue, Notifications, Prune, Setup}, u) })
}

// leaseWriters is like writers, for a lease client of a database.
func leaseWriters() []Use { return []Use{Locks, Elections, Detached, Break} }
