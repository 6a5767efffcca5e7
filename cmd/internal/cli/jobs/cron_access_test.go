package jobs

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
)

func TestReadOnlyMountExcusesACrontabOnlyOutsideSystemd(t *testing.T) {
	t.Parallel()
	mounted := fileAccess{owner: 1000, worldWritable: true, readOnlyMount: true}
	require.NoError(t, (&cronLoader{env: &cmdutil.Env{}}).checkEditors(mounted))
	require.Error(t, (&cronLoader{env: &cmdutil.Env{Environ: []string{"INVOCATION_ID=1"}}}).checkEditors(mounted))
}
