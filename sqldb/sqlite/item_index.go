package sqlite

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/dispatch"
)

// An index on expressions orders the items of work queues, so SQLite maintains it for clients of every version. The
// expressions implement dispatch.ReadHeader with functions that every build of SQLite has, and that never fail.

const (
	itemHeader = `CAST(substr(value, 1, instr(value, CAST(',"value":' AS BLOB)) * (substr(value, 1, 10) = CAST('{"write":"' AS BLOB))) AS TEXT)`
	itemQueue  = `substr(name, 1, instr(name, x'00'))` // includes the separator
	isItem     = "space = 'item' AND revision = 0"

	dueLayout = "2006-01-02T15:04:05.999999999" // sorts as text
	waitDead  = "dead"
)

// The columns of the index, after itemQueue.
var (
	// itemWait is "" if the item does not have to wait, or else its due time, or waitDead. They sort in that order. A worker
	// marks an item as due by setting the otherwise unused column "updates" to the version, which any later write undoes.
	itemWait = fmt.Sprintf(`CASE WHEN instr(name, x'00') = length(name) OR %s GLOB '*,"dead":"[^"]*' THEN '%s'
		WHEN updates <> version AND %[3]s GLOB '[0-9][0-9][0-9][0-9]-[01][0-9]-[0-3][0-9]T*Z",*'
		THEN substr(%[3]s, 1, instr(%[3]s, 'Z') - 1) ELSE '' END`, itemHeader, waitDead, itemField(`,"due":"`))
	itemRank     = "~coalesce(CAST(" + itemField(`,"priority":`) + " AS INTEGER), 0)"
	itemPosition = "coalesce(nullif(CAST(" + itemField(`,"first":`) + " AS INTEGER), 0), version)"
)

// itemField returns an expression for the text that follows start in the header, or NULL.
func itemField(start string) string {
	return fmt.Sprintf("substr(%[1]s, nullif(instr(%[1]s, '%s'), 0) + %d, 32)", itemHeader, start, len(start))
}

// itemTerms are the placeholders of statements about items, for expand. {items} takes the queue's prefix as ?1.
func itemTerms(table, name string) []string {
	return []string{
		"{items}", table + "_entries e INDEXED BY " + name + "_by_item WHERE " + isItem + " AND " + itemQueue + " = ?1",
		"{unclaimed}", "NOT EXISTS (SELECT 1 FROM " + table + "_entries c WHERE c.space = 'claim' AND c.name = e.name AND c.revision > 0)",
		"{queue}", itemQueue, "{wait}", itemWait, "{rank}", itemRank, "{position}", itemPosition,
	}
}

// checkItemIndex fails if the index is missing.
const checkItemIndex = "SELECT 1 FROM {table}_entries INDEXED BY {name}_by_item WHERE " + isItem + " AND {queue} = x''"

func lacksIndex(err error) bool { return err != nil && strings.Contains(err.Error(), "no such index") }

// explainIndex converts the error of a statement that needs the index.
func explainIndex(err error) error {
	if lacksIndex(err) {
		return fmt.Errorf("%w: an index is missing; call Migrate, or run the script from lockctl schema", dispatch.ErrUnsupported)
	}
	return err
}

// readItems runs a read that needs the index.
func readItems[T any](ctx context.Context, o *ops, a access, body func(*operation) T) (T, error) {
	result, err := transact(ctx, o, a, func(op *operation) (T, error) { return body(op), nil })
	return result, explainIndex(o.ignoreEmpty(err))
}

func dueText(t time.Time) string { return t.UTC().Format(dueLayout) }
