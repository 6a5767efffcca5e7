package permission

import (
	"os"
	"regexp"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes/driver"
)

func TestPageIsCurrent(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../" + PagePath)
	require.NoError(t, err)
	require.Equal(t, Page(), string(page), `run "make generate"`)
}

// TestEverySpaceHasAUse fails if a new recipe is missing from the table.
func TestEverySpaceHasAUse(t *testing.T) {
	t.Parallel()
	source, err := os.ReadFile("../../recipes/driver/driver.go")
	require.NoError(t, err)
	spaces := regexp.MustCompile(`(?m)^\tSpace\w+ += "(.*?)"`).FindAllStringSubmatch(string(source), -1)
	require.Greater(t, len(spaces), 20)
	for _, space := range spaces {
		if space[1] != driver.SpaceResult { // only earlier releases add to it
			assert.Contains(t, ZooKeeper().Needs(Uses()...), Permission{ReadWrite, space[1]})
		}
	}
}

func TestFullStoresListEveryRecipe(t *testing.T) {
	t.Parallel()
	for _, s := range []Store{Etcd(), ZooKeeper(), PostgreSQL(false), MySQL(false), Redis(false)} {
		for _, use := range slices.Concat(writers(), []Use{View}) {
			assert.NotEmpty(t, s.Needs(use), use)
		}
	}
}
