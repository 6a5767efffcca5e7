package sqlite

import (
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/sqldb"
)

// Dialect exports dialect.
var Dialect = dialect

// Exported constants.
const (
	RecipesPoll    = recipesPoll
	LogRetention   = logRetention
	PruneBatchSize = pruneBatchSize
)

// Backend returns the backend that Dial uses for a file, without opening the file.
func Backend(file string, o *sqldb.Options) (txstore.Backend, error) {
	b, _, err := newBackend(file, o)
	return b, err
}
