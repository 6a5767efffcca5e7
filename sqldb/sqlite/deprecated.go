package sqlite

import (
	"context"
	"database/sql"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
)

// DialRecipes calls [Dial].
//
// Deprecated: Use [Dial].
func DialRecipes(ctx context.Context, rawURL string, opts *sqldb.Options) (*recipes.Client, error) {
	return Dial(ctx, rawURL, opts)
}

// OpenRecipes calls [Open].
//
// Deprecated: Use [Open].
func OpenRecipes(db *sql.DB, opts *sqldb.Options) (*recipes.Client, error) {
	return Open(db, opts)
}

// MigrateRecipes calls [Migrate].
//
// Deprecated: Use [Migrate].
func MigrateRecipes(ctx context.Context, db *sql.DB, opts *sqldb.Options) error {
	return Migrate(ctx, db, opts)
}
