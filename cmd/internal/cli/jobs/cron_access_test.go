package jobs

import (
	"os"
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

func TestRootRefusesACrontabThatOthersCanEdit(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		t.Skip("only root checks the owner and the group")
	}
	l := &cronLoader{env: &cmdutil.Env{}}
	require.NoError(t, l.checkEditors(fileAccess{}))
	for _, access := range []fileAccess{{owner: 1}, {linkOwner: 1}, {groupWritable: true}, {worldWritable: true}} {
		require.Error(t, l.checkEditors(access), "%+v", access)
	}
}
