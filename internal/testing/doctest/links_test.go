package doctest_test

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var (
	fencedBlock  = regexp.MustCompile("(?ms)^```.*?^```")
	markdownLink = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	heading      = regexp.MustCompile(`(?m)^#+ (.*)$`)
	punctuation  = regexp.MustCompile(`[^\pL\pN _-]`)
	// docsPath matches a page's path from the repository root, as used in help texts, errors, comments and alert
	// rules.
	docsPath = regexp.MustCompile(`\bdocs/[\w/-]+\.md(#[\w-]+)?`)
)

// TestLinksResolve checks that every relative link in a Markdown page, and every mention of a page in other files,
// leads to an existing file and heading.
func TestLinksResolve(t *testing.T) {
	t.Parallel()
	checked := 0
	for _, source := range sources(t) {
		file := source.Path()
		if strings.HasSuffix(file, "_test.go") { // tests mention made-up pages
			continue
		}
		text := readFile(t, file)
		targets := docsPath.FindAllString(text, -1)
		if strings.HasSuffix(file, ".md") {
			targets = relativeLinks(file, text)
		}
		for _, target := range targets {
			assert.NoError(t, checkTarget(target), "in %s", file)
			checked++
		}
	}
	require.Greater(t, checked, 100)
	require.Error(t, checkTarget("docs/missing.md"))
	require.Error(t, checkTarget("README.md#missing"))
}

// TestEveryPageIsIndexed checks that every page is linked from the index, or from the page that its directory is
// named after.
func TestEveryPageIsIndexed(t *testing.T) {
	t.Parallel()
	const index = "docs/README.md"
	for _, file := range docPages(t) {
		parent := path.Dir(file) + ".md"
		if checkTarget(parent) != nil {
			parent = index
		}
		if file != index {
			assert.Contains(t, relativeLinks(parent, readFile(t, parent)), file, "%s has no link to it", parent)
		}
	}
}

func readFile(t *testing.T, file string) string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(checkout, file))
	require.NoError(t, err)
	return string(data)
}

// relativeLinks returns the targets of a page's links within the repository, as paths from its root.
func relativeLinks(file, text string) (targets []string) {
	for _, link := range markdownLink.FindAllStringSubmatch(fencedBlock.ReplaceAllString(text, ""), -1) {
		switch target := link[1]; {
		case strings.Contains(target, "://"):
		case strings.HasPrefix(target, "#"):
			targets = append(targets, file+target)
		default:
			targets = append(targets, path.Join(path.Dir(file), target))
		}
	}
	return targets
}

func checkTarget(target string) error {
	file, anchor, _ := strings.Cut(target, "#")
	if anchor == "" {
		_, err := os.Stat(filepath.Join(checkout, file))
		return err
	}
	data, err := os.ReadFile(filepath.Join(checkout, file))
	if err != nil {
		return err
	}
	for _, title := range heading.FindAllStringSubmatch(fencedBlock.ReplaceAllString(string(data), ""), -1) {
		// GitHub derives an anchor from a heading in this way.
		if strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(title[1]), ""), " ", "-") == anchor {
			return nil
		}
	}
	return fmt.Errorf("%s has no heading for #%s", file, anchor)
}
