package cli

import (
	"os"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestImmuneCommandIsToldOnce has what lockctl says of a command that runs as another user.
func TestImmuneCommandIsToldOnce(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		command, env, want string
	}{
		{"sudo", "", "sudo lockctl queue take … -- …"},
		{"./run.sh", "LOCKCTL_BACKEND=etcd://h", "sudo --preserve-env=LOCKCTL_BACKEND lockctl queue take … -- …"},
		{"/usr/bin/doas", "LOCKCTL_BACKEND=etcd://h", "doas env LOCKCTL_BACKEND=… lockctl queue take … -- …"},
		{"su", "", "su -c 'lockctl queue take … -- …'"},
	} {
		errs, err := os.Create(t.TempDir() + "/err")
		require.NoError(t, err)
		defer errs.Close()
		s := session{app: &app{Process: Process{Env: []string{c.env}, Stderr: errs}}, immune: new(sync.Once)}
		require.NoError(t, s.sessionOptions.set("queue take NAME", "queue", []string{"x", c.command}, 1, func(string) bool { return false }))
		s.sayImmune("sleep (7)")
		s.sayImmune("sleep (8)")
		text, err := os.ReadFile(errs.Name())
		require.NoError(t, err)
		require.Equal(t, "lockctl: cannot kill sleep (7) (owned by another user), so the command may keep running if the hold is lost;"+
			" run lockctl as that user instead: "+c.want+"\n", string(text))
	}
}
