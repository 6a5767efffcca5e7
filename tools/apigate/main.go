// Command apigate fails if the exported Go API is incompatible with a released commit.
//
//	go -C tools run ./apigate
//
// The file releases.txt lists the released commits and the accepted incompatible changes since each of them. The
// command fails on any other incompatible change, and on a listed change that no longer exists.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
)

const releasesFile = "tools/apigate/releases.txt"

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	err := gate{root: "..", checkout: "tools/checkout.sh"}.run(ctx, os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "apigate:", err)
		os.Exit(1)
	}
}

// A gate checks the working tree of one repository.
type gate struct {
	root     string // the repository's root directory
	checkout string // the path of checkout.sh, absolute or relative to root
}

var errMismatch = errors.New("the incompatible API changes differ from " + releasesFile +
	": restore compatibility for each unexpected change, and delete each stale entry (see docs/reference/compatibility.md)")

// run compares the working tree with each release and prints the result.
func (g gate) run(ctx context.Context, out io.Writer) error {
	releases, err := readReleases(g.root)
	if err != nil {
		return err
	}
	current, err := loadAPI(ctx, g.root)
	if err != nil {
		return fmt.Errorf("load the working tree: %w", err)
	}
	var result error
	for _, r := range releases {
		released, err := g.loadCommit(ctx, r.commit)
		if err != nil {
			return fmt.Errorf("load commit %s: %w", r.commit, err)
		}
		found := incompatibleChanges(released, current)
		unexpected, stale := without(found, r.accepted), without(r.accepted, found)
		for _, change := range unexpected {
			fmt.Fprintf(out, "%s: unexpected change: %s\n", r.commit, change)
		}
		for _, change := range stale {
			fmt.Fprintf(out, "%s: stale entry: %s\n", r.commit, change)
		}
		if len(unexpected)+len(stale) > 0 {
			result = errMismatch
			continue
		}
		fmt.Fprintf(out, "%s: ok (%d packages, %d accepted changes)\n", r.commit, released.public, len(found))
	}
	return result
}

// without returns the elements of all that are not in excluded.
func without(all, excluded []string) []string {
	return slices.DeleteFunc(slices.Clone(all), func(s string) bool { return slices.Contains(excluded, s) })
}
