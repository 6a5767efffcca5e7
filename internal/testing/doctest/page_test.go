package doctest_test

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A page is the list of fenced code blocks in a Markdown file.
type page []block

type block struct {
	language string
	text     string
}

func readPage(t *testing.T, file string) page {
	t.Helper()
	data, err := os.ReadFile(file)
	require.NoError(t, err)
	var p page
	inside := false
	for line := range strings.Lines(string(data)) {
		language, fence := strings.CutPrefix(line, "```")
		switch {
		case fence && !inside:
			p = append(p, block{language: strings.TrimSpace(language)})
			inside = true
		case fence:
			inside = false
		case inside:
			p[len(p)-1].text += line
		}
	}
	return p
}

// blocks returns the text of each block in the given language.
func (p page) blocks(language string) (texts []string) {
	for _, b := range p {
		if b.language == language {
			texts = append(texts, b.text)
		}
	}
	return texts
}

// commands returns the lines of the shell blocks, without comments.
func (p page) commands() (lines []string) {
	for _, text := range p.blocks("sh") {
		for line := range strings.Lines(text) {
			line, _, _ = strings.Cut(line, " # ")
			if line = strings.TrimSpace(line); line != "" && !strings.HasPrefix(line, "#") {
				lines = append(lines, line)
			}
		}
	}
	return lines
}

// cutLine removes and returns the line with the given prefix. Exactly one line must match.
func cutLine(t *testing.T, lines *[]string, prefix string) string {
	t.Helper()
	var taken, others []string
	for _, line := range *lines {
		if strings.HasPrefix(line, prefix) {
			taken = append(taken, line)
		} else {
			others = append(others, line)
		}
	}
	require.Len(t, taken, 1, "lines that start with %q", prefix)
	*lines = others
	return taken[0]
}
