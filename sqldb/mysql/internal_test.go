package mysql

import (
	"errors"
	"testing"

	driversql "github.com/go-sql-driver/mysql"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/sqldb"
)

func TestTLSServerNameComesFromURL(t *testing.T) {
	t.Parallel()
	for raw, want := range map[string]struct{ addr, name string }{
		"mysql://u@db.example/a?tls=true":                 {"db.example:3306", "db.example"},
		"mysql://u@db.example:3307/a?tls=true":            {"db.example:3307", "db.example"},
		"mysql://u@db.example/a?ssl-mode=VERIFY_IDENTITY": {"db.example:3306", "db.example"},
		"mysql://u@10.0.0.1/a?server-name=db.example":     {"10.0.0.1:3306", "db.example"},
		"mysql://u@[::1]/a?tls=true":                      {"[::1]:3306", "::1"},
	} {
		source, _, err := sqldb.ReadURL(raw, nil, "mysql")
		require.NoError(t, err)
		target, err := parseTarget(source)
		require.NoError(t, err)
		config := target.config
		require.Equal(t, want.addr, config.Addr)
		require.Equal(t, want.name, config.TLS.ServerName)
		require.Equal(t, "a", config.DBName)
	}
}

func TestClassifyMapsPermanentErrors(t *testing.T) {
	t.Parallel()
	for number, want := range map[uint16]struct {
		kind error
		text string
	}{
		1044: {driver.ErrDenied, "refused"}, 1045: {driver.ErrDenied, "refused"}, 1142: {driver.ErrDenied, "refused"}, 1143: {driver.ErrDenied, "refused"},
		1227: {driver.ErrDenied, "refused"}, 1862: {driver.ErrDenied, "refused"}, 3118: {driver.ErrDenied, "refused"}, 4151: {driver.ErrDenied, "refused"},
		1698: {driver.ErrDenied, "without a password"},
		1046: {recipes.ErrInvalid, "specify a database in the URL"}, 1049: {recipes.ErrInvalid, "create the database"},
		1054: {recipes.ErrInvalid, "Migrate"}, 1146: {recipes.ErrInvalid, "Migrate"},
		1064: {recipes.ErrInvalid, "parameter"}, 1193: {recipes.ErrInvalid, "parameter"}, 1231: {recipes.ErrInvalid, "parameter"}, 1298: {recipes.ErrInvalid, "parameter"},
	} {
		err := classify(&driversql.MySQLError{Number: number, Message: "refused"})
		require.ErrorIs(t, err, want.kind, number)
		require.ErrorContains(t, err, want.text)
	}
	require.NoError(t, classify(&driversql.MySQLError{Number: 1040})) // too many connections
	require.NoError(t, classify(errors.New("other")))
}
