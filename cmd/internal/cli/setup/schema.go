package setup

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/output"
)

// NewSchemaCommand returns "lockctl schema".
func NewSchemaCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "schema",
		Short: "Print the SQL that creates lockctl's tables",
		Long: `Print the SQL script that creates the lock table, and the tables and routines that jobs, queues, rate
limits and the other recipes need. The script is for the store and table that --backend or LOCKCTL_BACKEND
selects. This command does not connect to the database.

Commands such as "lockctl job" create the tables on first use. If their user lacks the privileges for that,
run the script as an administrator. The lock table's writers get the new tables. The script also upgrades
the schema of an earlier version. It is safe to run again, and does not affect locks that are held.`,
		Example: `  lockctl schema --backend postgres://db.example/app | psql -h db.example app
  lockctl schema --backend "mysql://db.example/app?table=locks" | mysql -h db.example app`,
		Args: cmdline.NameArgs(0, 0),
		RunE: func(*cobra.Command, []string) error {
			b, err := backend.One(env)
			if err != nil {
				return err
			}
			table, script, err := b.Schema()
			switch {
			case err != nil:
				return err
			case env.JSON():
				return output.WriteJSON(env, schemaJSON{b.Address(), table, script})
			}
			_, err = io.WriteString(env.Stdout, script)
			return err
		},
	}
}

// schemaJSON is the JSON output of "lockctl schema".
type schemaJSON struct {
	Backend string `json:"backend"` // the backend's URL
	Table   string `json:"table"`   // the name of the lock table
	SQL     string `json:"sql"`     // the SQL script
}
