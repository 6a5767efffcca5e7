package sqlite_test

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb/sqlite"
)

func TestFileWithAnotherPathIsRefused(t *testing.T) {
	t.Parallel()
	bind := func(t *testing.T, from, to string) {
		if err := syscall.Mount(from, to, "", syscall.MS_BIND, ""); err != nil {
			t.Skipf("cannot create a bind mount: %v", err)
		}
		t.Cleanup(func() { require.NoError(t, syscall.Unmount(to, syscall.MNT_DETACH)) })
	}
	for name, test := range map[string]struct {
		alias   func(t *testing.T, file, other string)
		refusal string
	}{
		"symbolic link":     {func(t *testing.T, file, other string) { require.NoError(t, os.Symlink(file, other)) }, ""},
		"hard link":         {func(t *testing.T, file, other string) { require.NoError(t, os.Link(file, other)) }, "several hard links"},
		"mounted directory": {func(t *testing.T, file, other string) { bind(t, filepath.Dir(file), filepath.Dir(other)) }, ""},
		"mounted file": {func(t *testing.T, file, other string) {
			require.NoError(t, os.WriteFile(other, nil, 0o600))
			bind(t, file, other)
		}, "mount the directory"},
	} {
		t.Run(name, func(t *testing.T) {
			ctx := testwait.Context(t)
			file, other := filepath.Join(t.TempDir(), "my locks.db"), filepath.Join(t.TempDir(), "my locks.db")
			use := func(c *recipes.Client, err error) error {
				if err != nil {
					return err
				}
				defer c.Close()
				return c.Connect(ctx)
			}
			require.NoError(t, use(sqlite.Dial(ctx, "sqlite:"+escape(file), patient())))
			test.alias(t, file, other)
			leases, leaseErr := sqlite.DialLeases(ctx, "sqlite:"+escape(other), patient())
			if leaseErr == nil {
				require.NoError(t, leases.Close())
			}
			for _, err := range []error{leaseErr, use(sqlite.Dial(ctx, "sqlite:"+escape(other), patient())), use(sqlite.Open(rawPool(t, other, ""), patient()))} {
				if test.refusal == "" {
					require.NoError(t, err)
					continue
				}
				require.ErrorIs(t, err, recipes.ErrInvalid)
				require.ErrorContains(t, err, test.refusal)
			}
		})
	}
}
