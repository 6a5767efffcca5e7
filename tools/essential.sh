#!/usr/bin/env bash
# Runs the essential tests: the main guarantees of each recipe and command on etcd, ZooKeeper, PostgreSQL, SQLite and Redis.
#
#   essential.sh tools/tests.sh [FLAG...] [ADDITIONAL PACKAGE...]
#   essential.sh --pattern     only prints the pattern for "go test -run" or "-skip"
#
# A test belongs here if it covers a part of a driver that the others don't, takes a few seconds at most, and passes on
# a busy machine. Under tools/stages, those that call tier.RealTime run in the last stage.
set -euo pipefail

packages=(./cmd/internal/cli ./zk ./etcd ./sqldb/postgres ./sqldb/sqlite ./redis ./console)

# Where there are two prefixes, the first is that of etcd and ZooKeeper, and the second is that of the databases.
tests=(
	{TestConformance,TestRecipes/Recipes}/shared/{Exclusion,FIFO,TryLock,Tokens,Names,StaleHold,Close,NothingLeft}
	{TestConformance,TestRecipes/Recipes}/shared/{CancelWhileWaiting,ExpireWhileHolding,ExpireWhileWaiting,CutWhileWaiting}
	{TestConformance,TestRecipes/Recipes}/shared/{RenewalKeeps,LostReplyToLock,LostReplyToUnlock,Break,Freeze,Detached,Guard}
	{TestConformance,TestRecipes/Recipes}/shared/{RWOrder,RWUpgrade,SemaphoreOrder,Multi,Register,RegisterWatch,Once,OnceImport,Group}
	{TestConformance,TestRecipes/Recipes}/shared/{QueueOrder,QueueWorkerDies,QueueDeadLetters,Watch,Follow,ObjectsLocks}
	{TestConformance,TestRecipes/Recipes}/own/CostOfCycle
	{TestElection,TestRecipes/Elections}/shared/{OneLeader,ExpiredLeader}
	{TestJob,TestRecipes/Jobs}/shared/{OncePerTick,AtLeastOnceCrash}
	{TestRateLimit,TestRecipes/RateLimits}/shared/{ExactCount,AllTokensAreUsed}
	TestRecipes/Bridge/shared/{LeaseExcludesEveryKind,LogIsExact}

	# The lease clients of Redis, PostgreSQL and SQLite.
	TestConformance/{dialed,listening/shared/leases,shared/leases}/shared/{Exclusion,TryLock,Tokens,Wakes,BreakTouchesNoOther}

	# SQLite holders that lose their database. They wait for a renewal, so "go test -short" skips them.
	Test{FileLostWhileHeld,FileLostDuringSession,DroppedTablesEndSession,RollbackJournalLost,SymlinkRetargeted}

	# CLI scripts.
	TestEtcd/{hold,break,elect,job,limit,queue,kinds,pipelines}
	TestZooKeeper/{hold,kinds}
	TestRecipesOnDatabases/{PostgreSQL,SQLite,Redis}/{shared,kinds}

	TestSecretsStayWhereTheyBelong
	TestBrowserFollowsALock
)

pattern=$(printf '^%s$\n' "${tests[@]}" | sed 's:/:$/^:g' | paste -s -d '|' -)
if [[ $* == --pattern ]]; then
	echo "$pattern"
	exit
fi

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
export TEST_EVENTS=${TEST_EVENTS:-$work/events}.essential

"$@" "${packages[@]}" -run "$pattern"

# "go test" ignores a pattern that matches nothing, so check that each test passed, or was skipped, possibly with a parent.
sed -nE 's/.*"Action":"(pass|skip)".*"Test":"([^"]*)".*/\1 \2/p' "$TEST_EVENTS".* >"$work/results"
for test in "${tests[@]}"; do
	awk -v test="$test" '$2 == test || $1 == "skip" && index(test, $2 "/") == 1 { found = 1 } END { exit !found }' "$work/results" && continue
	echo "essential.sh: the test $test does not exist; update the list in $0" >&2
	exit 1
done
