// Package embedded runs lockctl inside one of the project's own test programs. It is not part of the public API.
//
// The chaos tests cannot run the lockctl binary, because they inject DNS faults by replacing the process's resolver.
package embedded

import (
	"context"

	"github.com/lockctl/lockctl/cmd/internal/cli"
)

// Main runs lockctl with the process's environment and standard streams, and returns its exit code. args excludes the
// program name. Main returns early if ctx is canceled.
func Main(ctx context.Context, args []string) int {
	p := cli.FromOS()
	p.Args = args
	return cli.Main(ctx, p)
}
