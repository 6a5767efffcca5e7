package doctest_test

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A page is the code blocks of a page in Markdown, in order.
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

// blocks are the texts of the blocks in a language.
func (p page) blocks(language string) (texts []string) {
	for _, b := range p {
		if b.language == language {
			texts = append(texts, b.text)
		}
	}
	return texts
}

// commands are the lines for the shell, without the comments behind them.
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

// take removes the one line that begins so, and returns it.
func take(t *testing.T, lines *[]string, beginning string) string {
	t.Helper()
	var taken, others []string
	for _, line := range *lines {
		if strings.HasPrefix(line, beginning) {
			taken = append(taken, line)
		} else {
			others = append(others, line)
		}
	}
	require.Len(t, taken, 1, "lines that begin with %q", beginning)
	*lines = others
	return taken[0]
}
