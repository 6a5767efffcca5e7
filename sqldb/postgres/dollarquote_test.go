package postgres_test

import (
	"go/scanner"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestNoDollarQuotedStrings guards the reason for which go.mod may require a pgx older than 5.9.2. With the simple
// protocol, those versions substitute arguments inside dollar-quoted strings (GO-2026-5004).
func TestNoDollarQuotedStrings(t *testing.T) {
	t.Parallel()
	dollarQuote := regexp.MustCompile(`\$([A-Za-z_]\w*)?\$`)
	for _, dir := range []string{"..", "../../record", "../../internal/history/recordurl", "../../examples/fencing"} {
		require.NoError(t, filepath.WalkDir(dir, func(name string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
				return err
			}
			source, err := os.ReadFile(name)
			var s scanner.Scanner
			s.Init(token.NewFileSet().AddFile(name, -1, len(source)), source, nil, 0)
			for _, kind, text := s.Scan(); kind != token.EOF; _, kind, text = s.Scan() {
				if kind == token.STRING {
					require.NotRegexp(t, dollarQuote, text, name)
				}
			}
			return err
		}))
	}
}
