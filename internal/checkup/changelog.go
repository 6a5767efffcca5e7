package checkup

import (
	"errors"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// Clients prune the change log after a random sample of their writes, so an idle log keeps old rows, and age alone proves
// nothing. A round is a pause that exceeds every driver's retention, followed by so many changes that some client has tried
// to prune. PostgreSQL needs two rounds, because the first one only marks the rows.
const (
	pruneRounds  = 2
	roundPause   = 2 * time.Minute
	roundChanges = 1000
)

// A Log describes the change log of the recipes on a SQL database.
type Log struct {
	Table  string
	Order  string // the indexed column that orders the rows
	Micros string // an expression for a row's time, in microseconds since the epoch
	Remedy string
}

// CheckLog checks that the change log is being pruned. It adds no finding if the log does not exist or the user may not read
// it. read runs a query that selects one integer, and returns an error of package recipes.
func (s Scope) CheckLog(log Log, read func(query string, result *int64) error) {
	next := func(after int64, skip int) (micros int64, err error) {
		const query = "SELECT COALESCE((SELECT %[1]s FROM %[2]s WHERE %[1]s > %[3]d ORDER BY %[4]s LIMIT 1 OFFSET %[5]d), 0)"
		err = read(fmt.Sprintf(query, log.Micros, log.Table, after, log.Order, skip), &micros)
		return micros, err
	}
	oldest, err := next(0, 0)
	last := oldest
	for round := 0; round < pruneRounds && last != 0 && err == nil; round++ {
		last, err = next(last+roundPause.Microseconds(), roundChanges-1)
	}
	switch {
	case err == nil && last == 0:
		s.OK(ChangeLog, "%s has no backlog of old changes", log.Table)
	case errors.Is(err, recipes.ErrNoStore), IsDenied(err):
	case err != nil:
		s.Unknown(ChangeLog, err, "")
	default:
		s.Add(ChangeLog, Warning, log.Remedy, "%s is not being pruned, so it keeps growing: its oldest change is from %s",
			log.Table, time.UnixMicro(oldest).UTC().Format(time.RFC3339))
	}
}
