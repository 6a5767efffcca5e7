package mysql_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/mariaserver"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb/mysql"
)

func TestUnquotedVariableSuggestsQuotes(t *testing.T) {
	t.Parallel()
	server := mariaserver.Start(t)
	url := "mysql://root@" + server.Addr() + "/" + server.Database(t) + "?lc_messages="
	_, err := mysql.DialLeases(t.Context(), url+"en:US", nil)
	require.ErrorIs(t, err, recipes.ErrInvalid)
	require.ErrorContains(t, err, "lc_messages=%27VALUE%27")
	client, err := mysql.DialLeases(t.Context(), url+"%27en_US%27", nil)
	require.NoError(t, err)
	require.NoError(t, client.Close())
}
