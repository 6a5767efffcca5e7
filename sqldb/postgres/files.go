package postgres

import (
	"fmt"
	"net/url"
	"os"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/input/limitfile"
)

// pgxFiles are the settings that name a file, which pgx reads without a size limit.
var pgxFiles = []struct{ param, variable string }{
	{"sslrootcert", "PGSSLROOTCERT"}, {"sslcert", "PGSSLCERT"}, {"sslkey", "PGSSLKEY"},
	{"passfile", "PGPASSFILE"}, {"servicefile", "PGSERVICEFILE"},
}

// parseWithLimits calls [pgx.ParseConfig] for u with the given parameters, unless one of the files is too large.
func parseWithLimits(u *url.URL, params backendurl.Params) (*pgx.ConnConfig, error) {
	params = slices.Clone(params)
	for _, file := range pgxFiles {
		source, path := file.param, params.Get(file.param)
		if !params.Has(file.param) {
			source, path = file.variable, os.Getenv(file.variable)
		}
		guarded, done, err := limitfile.Guard(path, limitfile.Config)
		if err != nil {
			return nil, fmt.Errorf("cannot be used with this %s: %w", source, err)
		}
		defer done()
		if guarded != path {
			params.Set(file.param, guarded)
		}
	}
	u.RawQuery = params.Encode()
	return pgx.ParseConfig(u.String())
}

// checkParams returns pgx's error for the parameters alone.
func checkParams(params backendurl.Params) error {
	_, err := parseWithLimits(&url.URL{Scheme: "postgres", Host: "localhost", Path: "/"}, params)
	return err
}
