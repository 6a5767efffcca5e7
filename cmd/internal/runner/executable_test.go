package runner

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
)

func TestFindExecutableChecksScripts(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		content string
		code    int
		message string
	}{
		{"", 0, ""},
		{"echo done\n", 0, ""},
		{"#!/bin/sh", 0, ""},
		{"#!\n", 0, ""},
		{"#! /bin/sh -e\n", 0, ""},
		{"#!/usr/bin/env sh\n", 0, ""},
		{"#!/usr/bin/env -S sh -e\n", 0, ""},
		{"#!/bin/cat -u\r\n", 0, ""}, // only the interpreter knows whether it accepts the argument
		{"#!/bin/sh\nprintf 'a\r\n'\n", 0, ""},
		{"\x7fELF\x02\x00\r\n", 0, ""},
		{"#!/bin/sh " + strings.Repeat("x", 300), 0, ""},
		{"#!/bin/sh\r\necho done\r\n", 127, `interpreter "/bin/sh\r" does not exist: the script has Windows (CRLF)`},
		{"#!/usr/bin/env sh\r\n", 127, "CRLF"},
		{"#!/bin/sh -e\r\n", 126, "CRLF"},
		{"echo done\r\n", 126, "CRLF"},
		{"\xef\xbb\xbf#!/bin/sh\n", 126, "byte order mark"},
		{"\xff\xfe#\x00!\x00", 126, "UTF-16"},
		{"#!/no/such/shell -e\n", 127, `the interpreter "/no/such/shell" in its #! line: no such file`},
		{"#!sh\n", 127, `the interpreter "./sh"`},
		{"#!/usr/bin/env no-such-shell\n", 127, `the interpreter "no-such-shell" in its #! line: executable file not found`},
		{"#!/\n", 126, "is a directory"},
	} {
		path := filepath.Join(t.TempDir(), "script")
		require.NoError(t, os.WriteFile(path, []byte(c.content), 0o755))
		found, err := findExecutable(path)
		assert.Equal(t, c.code, cmdutil.ExitCode(err), "%q: %v", c.content, err)
		if c.code == 0 {
			assert.Equal(t, path, found, "%q", c.content)
		} else {
			assert.ErrorContains(t, err, c.message, "%q", c.content)
		}
	}
}
