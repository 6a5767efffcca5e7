package record_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// testLinks checks that holds keep their links, and that a history from before the column existed stays usable.
func testLinks(t *testing.T, d database) {
	db := d.open(t)
	write := func(r *record.Record, name, link string) {
		owner := recipes.Owner{Program: "deploy", Host: "ci-3", Link: link}
		recordEvents(t, r, begun, holdEvent(recipes.HoldRecord{
			Kind: recipes.KindMutex, Name: name, Owner: owner, By: owner, Since: time.Now(), End: recipes.EndBroken, Ended: recipes.Moment{At: time.Now()},
		}), synced)
	}
	links := func(r *record.Record, name string) []string {
		found := holds(t, r, record.Query{Name: name})
		require.Len(t, found, 1)
		return []string{found[0].Owner.Link, found[0].By.Link}
	}
	write(d.record(t, db, nil), "old", "")
	exec(t, db, "ALTER TABLE lockctl_owners DROP COLUMN link")
	earlier := d.record(t, db, &record.Options{ReadOnly: true}) // it leaves the tables alone, as an earlier release does
	require.Equal(t, []string{"", ""}, links(earlier, "old"))

	r := d.record(t, db, nil)
	write(r, "first", "https://ci.example/1")
	write(r, "second", "https://ci.example/2")
	require.Equal(t, []string{"", ""}, links(r, "old"))
	require.Equal(t, []string{"https://ci.example/1", "https://ci.example/1"}, links(r, "first"))
	require.Equal(t, []string{"https://ci.example/2", "https://ci.example/2"}, links(r, "second"))
	require.Equal(t, []string{"", ""}, links(earlier, "second"))
}
