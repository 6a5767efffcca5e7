package compat_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// An edit is an upgrade step that changes a program's text.
type edit struct {
	old *regexp.Regexp
	new string
}

var (
	diffBlock = regexp.MustCompile("(?s)```diff\n(.*?) *```")
	diffHunk  = regexp.MustCompile(`^((?: *-.*\n)+)((?: *\+.*\n)*)\n*`)
	diffSign  = regexp.MustCompile(`(?m)^ *[-+] ?`)
)

// upgradeSteps returns the edits in the diff blocks of the changelog's first version. Each run of "-" lines is replaced by
// the "+" lines after it. It matches any part of a program, however that is indented or wrapped.
func upgradeSteps(changelog string) (edits []edit, err error) {
	_, section, _ := strings.Cut(changelog, "\n## ")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, block := range diffBlock.FindAllStringSubmatch(section, -1) {
		for rest := block[1]; rest != ""; {
			hunk := diffHunk.FindStringSubmatch(rest)
			if hunk == nil || strings.TrimSpace(diffSign.ReplaceAllString(hunk[1], "")) == "" {
				return nil, fmt.Errorf(`a diff in the changelog needs the old text on "-" lines here: %q`, rest)
			}
			words := strings.Fields(regexp.QuoteMeta(diffSign.ReplaceAllString(hunk[1], "")))
			edits = append(edits, edit{regexp.MustCompile(strings.Join(words, `\s+`)), strings.TrimSpace(diffSign.ReplaceAllString(hunk[2], ""))})
			rest = rest[len(hunk[0]):]
		}
	}
	return edits, nil
}

func applyEdits(text string, edits []edit) string {
	for _, e := range edits {
		text = e.old.ReplaceAllLiteralString(text, e.new)
	}
	return text
}

func TestUpgradeSteps(t *testing.T) {
	changelog := func(text string) string { return strings.ReplaceAll("# Changelog\n"+text, "~~~", "```") }
	edits, err := upgradeSteps(changelog(`
## v2.0.0

1. Rename the function:

   ~~~diff
   - a.Dial(ctx,
   -   url)
   + a.Connect($1)

   - --old
   ~~~

~~~sh
- not an edit
~~~

## v1.0.0

~~~diff
- kept
+ changed
~~~
`))
	require.NoError(t, err)
	require.Equal(t, "a.Connect($1) aXDial(ctx, url)  kept not an edit", applyEdits("a.Dial(ctx, url) aXDial(ctx, url) --old kept not an edit", edits))

	for _, diff := range []string{"+ only new\n", "-\n+ everywhere\n", "- old\n  context\n"} {
		_, err = upgradeSteps(changelog("## v2.0.0\n~~~diff\n" + diff + "~~~\n"))
		require.ErrorContains(t, err, "needs the old text", diff)
	}
}
