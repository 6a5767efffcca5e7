package access_test

import (
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/console/access"
)

const policyYAML = `
rules:
  - groups: sre
    may: all
  - groups: [payments, billing]
    clusters: prod
    names: [payments/, "pay*", refunds]
    may: [ask, see-values]
  - users: bob@example.com
    may: see
tokens:
  - name: prometheus
    groups: sre
    sha256: %
`

func mustRead(t *testing.T, text string) *access.Policy {
	t.Helper()
	p, err := access.Read("access.yml", []byte(text))
	require.NoError(t, err)
	return p
}

func testPolicy(t *testing.T) *access.Policy {
	t.Helper()
	hash := sha256.Sum256([]byte("s3cret"))
	return mustRead(t, string(append([]byte(policyYAML[:len(policyYAML)-2]), hex.EncodeToString(hash[:])...)))
}

func TestRightsFollowRules(t *testing.T) {
	t.Parallel()
	p := testPolicy(t)
	clerk := p.Rights(access.Person{Name: "ann", Groups: []string{"x", "billing"}})
	for _, c := range []struct {
		do            access.Verb
		cluster, name string
		want          bool
	}{
		{access.Ask, "prod", "payments/1", true},
		{access.See, "prod", "payments/1", true}, // any permission implies See
		{access.SeeValues, "prod", "payroll", true},
		{access.Break, "prod", "payments/1", false},
		{access.See, "staging", "payments/1", false},
		{access.See, "prod", "refunds", true},
		{access.See, "prod", "refunds/1", false},
		{access.See, "prod", "other", false},
	} {
		require.Equal(t, c.want, clerk.May(c.do, c.cluster, c.name), c)
	}
	require.True(t, clerk.MayAll(access.See, "prod", "payments/2026/"))
	require.False(t, clerk.MayAll(access.See, "prod", "refunds"), "an exact name does not cover a prefix")
	require.False(t, clerk.MayAll(access.See, "", "payments/"), "the rule covers only one backend")
	require.True(t, clerk.MayIn(access.Ask, "prod"))
	require.False(t, clerk.MayIn(access.See, "staging"))

	sre, bob := p.Rights(access.Person{Groups: []string{"sre"}}), p.Rights(access.Person{Name: "bob@example.com"})
	require.True(t, sre.MayAll(access.Break, "", ""))
	require.True(t, bob.MayAll(access.See, "", ""))
	require.False(t, bob.May(access.SeeValues, "prod", "a"))
	stranger := p.Rights(access.Person{Name: "Bob@example.com", Groups: []string{"SRE"}})
	require.False(t, stranger.MayIn(access.See, "prod"), "names are compared exactly")

	require.Equal(t, clerk.Scope(), p.Rights(access.Person{Groups: []string{"payments", "billing"}}).Scope())
	require.NotEqual(t, sre.Scope(), bob.Scope())
	require.Equal(t, []string{"billing", "payments", "sre"}, p.Who(access.Ask, "prod", "payments/1"))
	require.Equal(t, []string{"sre"}, p.Who(access.Break, "prod", "payments/1"))
}

func TestIdentifyByProxyHeadersOrToken(t *testing.T) {
	t.Parallel()
	p := testPolicy(t)
	request := func(headers ...string) *http.Request {
		r := httptest.NewRequest(http.MethodGet, "/", nil)
		for i := 0; i < len(headers); i += 2 {
			r.Header.Add(headers[i], headers[i+1])
		}
		return r
	}
	ann := request("X-Forwarded-User", "ann", "X-Forwarded-Groups", "sre, payments", "X-Forwarded-Groups", "x")
	who, err := p.Identify(ann, true)
	require.NoError(t, err)
	require.Equal(t, access.Person{Name: "ann", Groups: []string{"sre", "payments", "x"}}, who)
	_, err = p.Identify(ann, false)
	require.ErrorIs(t, err, access.ErrUnknown, "headers count only from a trusted proxy")
	_, err = p.Identify(request("X-Forwarded-User", "ann", "X-Forwarded-User", "root"), true)
	require.ErrorContains(t, err, "more than one user header")

	who, err = p.Identify(request("Authorization", "bearer s3cret"), false)
	require.NoError(t, err)
	require.Equal(t, "prometheus", who.Name)
	for _, wrong := range []string{"Bearer s3cre", "Bearer ", "Bearer s3cret s3cret"} {
		_, err = p.Identify(request("Authorization", wrong), true)
		require.ErrorContains(t, err, "not valid", wrong)
	}
	_, err = p.Identify(request("Authorization", "Basic czNjcmV0"), true)
	require.ErrorIs(t, err, access.ErrUnknown)
}

func TestTokenFileRotationAndRevocation(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testTokenFileRotationAndRevocation)
}

func testTokenFileRotationAndRevocation(t *testing.T) {
	dir := t.TempDir()
	secret := filepath.Join(dir, "token")
	require.NoError(t, os.WriteFile(secret, []byte("old\n"), 0o600))
	p, err := access.Read(filepath.Join(dir, "access.yml"), []byte("rules: [{groups: a, may: see}]\ntokens: [{name: ci, file: token}]\nuser-header: X-User\ngroups-header: X-Groups\ngroups-separator: '|'"))
	require.NoError(t, err)
	r := httptest.NewRequest(http.MethodGet, "/", nil)
	r.Header.Set("Authorization", "Bearer new")
	_, err = p.Identify(r, false)
	require.Error(t, err)
	require.NoError(t, os.WriteFile(secret, []byte("\uFEFFnew\r\n"), 0o600))
	who, err := p.Identify(r, false)
	require.NoError(t, err)
	require.Equal(t, "ci", who.Name)
	r.Header.Set("X-User", "ann")
	r.Header.Set("X-Groups", "a|b, c")
	who, err = p.Identify(r, true)
	require.NoError(t, err)
	require.Equal(t, access.Person{Name: "ann", Groups: []string{"a", "b, c"}}, who)

	identify := func(header string) error {
		r.Header.Set("Authorization", header)
		_, err := p.Identify(r, false)
		return err
	}
	for name, revoke := range map[string]func() error{
		"changed": func() error { return os.WriteFile(secret, []byte("other"), 0o600) },
		"emptied": func() error { return os.Truncate(secret, 0) },
		"deleted": func() error { return os.Remove(secret) },
	} {
		require.NoError(t, os.WriteFile(secret, []byte("new"), 0o600))
		require.NoError(t, identify("Bearer new"), name)
		require.NoError(t, revoke())
		time.Sleep(time.Second - time.Nanosecond)
		require.NoError(t, identify("Bearer new"), "the file is cached")
		time.Sleep(time.Nanosecond)
		for _, header := range []string{"Bearer new", "Bearer", "Bearer  "} {
			require.Error(t, identify(header), name)
		}
	}
}

// TestRemovingTheLastEntry checks that every list that grants access can be emptied, and then grants nothing.
func TestRemovingTheLastEntry(t *testing.T) {
	t.Parallel()
	hash := sha256.Sum256([]byte("s3cret"))
	const rule = "rules:\n  - may: see\n    groups: sre\n"
	token := "tokens:\n  - name: bot\n    sha256: " + hex.EncodeToString(hash[:]) + "\n    groups:"
	admitted := func(text string) bool {
		p, r := mustRead(t, text), httptest.NewRequest(http.MethodGet, "/", nil)
		r.Header.Set("Authorization", "Bearer s3cret")
		who, err := p.Identify(r, false)
		return err == nil && p.Rights(who).MayIn(access.See, "prod")
	}
	require.True(t, admitted(rule+token+" sre"))
	for _, empty := range []string{"", " []", "\n      # - removed"} {
		for _, text := range []string{
			rule + "tokens:" + empty,
			rule + token + empty,
			token + " sre\nrules:" + empty,
			token + " sre\nrules:\n  - may: see\n    groups:" + empty,
			token + " sre\nrules:\n  - may: see\n    users:" + empty,
			token + " sre\nrules:\n  - groups: sre\n    may:" + empty,
		} {
			require.False(t, admitted(text), text)
		}
	}
}

func TestReadErrors(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"":                             "access.yml: has no rules",
		"rules:\n  - may: see":         "access.yml:2: rules: the rule applies to no one",
		"rules:\n  - groups: a":        "access.yml:2: rules: the rule grants no permissions",
		"rules: [{groups: a, may: x}]": `access.yml:1: rules: may: unknown permission "x": use see, see-values, ask, break, requeue, delete, configure, lock, take, or all`,
		"rules: [{groups: a, may: see, names: a*b}]":   `invalid pattern "a*b": "*" is allowed only at the end`,
		"rules: [{groups: a, may: all, names: []}]":    "access.yml:1: rules: names: the list is empty",
		"rules: [{groups: a, may: all, clusters: []}]": "access.yml:1: rules: clusters: the list is empty",
		"rules: {a: b}": `expected a list; start each rule with "- "`,
		"rules: [{groups: a, may: see}]\ntokens: [{name: a}]":                                "access.yml:2: tokens: the token needs exactly one of",
		"rules: [{groups: a, may: see}]\ntokens: [{name: a, sha256: 12}]":                    "64 hexadecimal digits",
		"rules: [{groups: a, may: see}]\ntokens: [{name: a, file: /nowhere}]":                "the token file is unreadable",
		"rules: [{groups: a, may: see}]\nuser-header: 'X-User: ann'":                         "is not a valid header name",
		"rules: [{group: a, may: see}]":                                                      `unknown field "group"`,
		"\xef\xbb\xbfrules:\r\n  - groups: [a]\r\n    may: [see]\r\n    clusters: [b, 1.5e]": "",
	} {
		_, err := access.Read("access.yml", []byte(text))
		if want == "" {
			require.NoError(t, err, text)
		} else {
			require.ErrorContains(t, err, want, text)
		}
	}
}

// TestDocsMatchPolicy checks that the documented example parses and that every permission is documented.
func TestDocsMatchPolicy(t *testing.T) {
	t.Parallel()
	data, err := os.ReadFile("../../docs/reference/access-control.md")
	require.NoError(t, err)
	_, rest, found := strings.Cut(string(data), "```yaml\nrules:")
	require.True(t, found)
	example, _, _ := strings.Cut(rest, "```")
	require.Len(t, mustRead(t, "rules:"+example).Rules, 3)
	for _, verb := range access.Verbs() {
		require.Contains(t, string(data), "| `"+string(verb)+"` |")
	}
}

func TestWarnings(t *testing.T) {
	t.Parallel()
	sum := sha256.Sum256([]byte("s3cret"))
	hash, token := hex.EncodeToString(sum[:]), filepath.Join(t.TempDir(), "token")
	require.NoError(t, os.WriteFile(token, []byte("s3cret\n"), 0o600))
	const rule = "rules:\n  - may: see\n    users: ann\n"
	tokens := rule + "tokens:\n  - {name: a, sha256: " + hash + "}\n"
	const shared = `access.yml:6: token "b" has the same secret as token "a" on line 5`
	for text, want := range map[string]string{
		rule + "    groups: viewers, pay":                                    `access.yml:4: "viewers, pay" is read as one item: write [viewers, pay] for a list`,
		rule + "    names: pay/, conf":                                       `access.yml:4: "pay/, conf" is read as one item: write [pay/, conf]`,
		rule + "    names:\n      - a\n      - b,c":                          `access.yml:6: "b,c" is read as one item: put each item on its own line`,
		rule + "    clusters: [prod, prdo]":                                  `access.yml:4: clusters: no backend is named "prdo": use one of "prod", "test"`,
		tokens + "  - {name: b, sha256: " + strings.ToUpper(hash) + "}":      shared,
		tokens + "  - {name: b, file: " + token + "}":                        shared,
		tokens + "  - {name: a, sha256: " + strings.Repeat("0", 64) + "}":    "", // a rotation
		rule + "    groups: 'cn=sre,dc=example'\n    clusters: [prod, test]": "",
	} {
		warnings := mustRead(t, text).Warnings([]string{"prod", "test"})
		if want == "" {
			require.Empty(t, warnings, text)
		} else {
			require.Len(t, warnings, 1, text)
			require.Contains(t, warnings[0], want)
		}
	}
	p := mustRead(t, "rules:\n  - users: ann\n    may: see, see-values")
	require.Equal(t, []access.Verb{access.See, access.SeeValues}, p.Rules[0].May)
}
