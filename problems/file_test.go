package problems

import (
	"testing"
	"time"
	"unicode/utf16"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

const sampleRules = `# what is different here
rules:
  lock-held:
    longer-than: 2d
    except:
      - names: deploy/
        longer-than: 2h
        severity: critical
      - {names: ["daemons/", "*-standby"], enabled: false}
  job-late:
    enabled: no
  imports:
    when: dead-letters
    names: imports/
    at-least: 10
webhooks:
  - url-file: slack
    severity: critical
console: https://locks.example.com/
`

func TestReadOverridesDefaults(t *testing.T) {
	t.Parallel()
	c, err := Read("rules.yml", []byte(sampleRules))
	require.NoError(t, err)
	require.Equal(t, "https://locks.example.com/", c.Console)
	require.Equal(t, []Webhook{{URLFile: "slack", Severity: Critical}}, c.Webhooks)
	rules := Defaults()
	require.Len(t, c.Rules, len(rules)+1)
	require.Equal(t, Rule{
		ID: "lock-held", When: Held, LongerThan: 48 * time.Hour, Severity: Warning, Kinds: []recipes.Kind{recipes.KindLock},
		Except: []Exception{
			{Names: []string{"deploy/"}, LongerThan: 2 * time.Hour, Severity: Critical},
			{Names: []string{"daemons/", "*-standby"}, Off: true},
		},
	}, c.Rules[0])
	require.True(t, c.Rules[9].Off)
	require.Equal(t, Rule{ID: "imports", When: DeadLetters, AtLeast: 10, Severity: Warning, Names: []string{"imports/"}}, c.Rules[len(rules)])

	again, err := Read("printed.yml", []byte(Format(c.Rules)))
	require.NoError(t, err)
	require.Equal(t, c.Rules, again.Rules, "Read accepts the output of Format")
}

// TestReadAcceptsEditorEncodings checks byte order marks, CRLF, UTF-16 and empty files.
func TestReadAcceptsEditorEncodings(t *testing.T) {
	t.Parallel()
	want, err := Read("", []byte(sampleRules))
	require.NoError(t, err)
	windows := ""
	for _, r := range sampleRules {
		if r == '\n' {
			windows += "\r"
		}
		windows += string(r)
	}
	wide := []byte{0xff, 0xfe}
	for _, unit := range utf16.Encode([]rune(windows)) {
		wide = append(wide, byte(unit), byte(unit>>8))
	}
	for _, data := range [][]byte{[]byte("\uFEFF" + sampleRules), []byte("\uFEFF" + windows), wide, []byte("---\n" + sampleRules)} {
		c, err := Read("", data)
		require.NoError(t, err)
		require.Equal(t, want, c)
	}
	for _, empty := range []string{"", "\uFEFF", "# nothing\n", "\r\n", "rules:\n", "rules:\n  lock-held:\n", "---\n"} {
		c, err := Read("", []byte(empty))
		require.NoError(t, err, "%q", empty)
		require.Equal(t, Defaults(), c.Rules)
	}
}

func TestReadErrors(t *testing.T) {
	t.Parallel()
	for text, problem := range map[string]string{
		"rules:\n\tlock-held:\n":                      "f:2: the line is indented with a tab; use spaces",
		"rules:\n  lock-held:\n  \tlonger-than: 1h\n": "f:3: the line is indented with a tab; use spaces",
		"rule:\n":                                                              `f:1: unknown field "rule"; valid fields: console, rules, webhooks`,
		"rules:\n  lock-held:\n    longer: 2h":                                 `f:3: unknown field "longer"; valid fields: at-least, enabled, except, kinds, longer-than, names, severity, when`,
		"rules:\n  lock-held:\n    longer-than: 20":                            "f:3: rules: lock-held: longer-than: add a unit, such as 20s or 20m",
		"rules:\n  lock-held:\n    longer-than: -2h":                           "f:3: rules: lock-held: longer-than: must be greater than 0",
		"rules:\n  lock-held:\n    longer-than: [2h]":                          "f:3: rules: lock-held: longer-than: expected a duration such as 30s, 10m or 24h",
		"rules:\n  lock-held:\n    enabled: maybe":                             "f:3: rules: lock-held: enabled: expected true or false",
		"rules:\n  lock-held:\n    severity: high":                             `f:3: rules: lock-held: severity: "high" is not one of warning, critical`,
		"rules:\n  lock-held:\n    kinds: mutx":                                `f:3: rules: lock-held: kinds: "mutx" is not one of lock, mutex, rwmutex, semaphore, election, job`,
		"rules:\n  lock-held:\n    names: *deploy\n":                           `f:3: a value that starts with "*" must be quoted: "*deploy"`,
		"rules:\n  lock-held:\n    when: waiting":                              `f:2: rules: lock-held: cannot change this rule's condition, which is "held"; add a rule with a different name`,
		"rules:\n  no-leader:\n    kinds: mutex":                               `f:2: rules: no-leader: "kinds" applies only to the conditions held, waiting and lost`,
		"rules:\n  dead-letters:\n    longer-than: 1h":                         `f:2: rules: dead-letters: "longer-than" does not apply to the condition "dead-letters"`,
		"rules:\n  lock-held:\n    except:\n    - names: a\n      at-least: 2": `f:4: rules: lock-held: except: "at-least" does not apply to the condition "held"`,
		"rules:\n  lock-held:\n    except:\n    - longer-than: 2h":             `f:4: rules: lock-held: except: each exception requires "names"`,
		"rules:\n  lock-held:\n    except: {names: a}":                         `f:3: rules: lock-held: except: expected a list; start each exception with "- "`,
		"rules:\n  mine:\n    longer-than: 2h":                                 `f:2: rules: mine: not a default rule, so the "when" field is required`,
		"rules:\n  My Rule:\n":                                                 `f:2: rules: invalid rule name "My Rule": use up to 63 lowercase letters, digits and "-"`,
		"rules:\n  lock-held: 2h\n":                                            `f:2: rules: lock-held: expected a mapping of "name: value" lines`,
		"rules:\n  lock-held:\n  lock-wait:\n  lock-held:\n":                   `f:4: rules: duplicate key "lock-held"`,
		"rules:\n---\nrules:\n":                                                `f:2: only one YAML document is allowed; remove the "---" line`,
		"rules:\n  lock-held:\n    longer-than:\u00a02h\n    names: a":         "f:3: the line contains a non-breaking space",
		"rules:\n  lock-held:\n    names: caf\xe9\n":                           "f:3: the line is not valid UTF-8; save the file as UTF-8",
		"webhooks:\n  - url-file: https://hooks/x":                             "f:2: webhooks: url-file: expected a file path, not a URL",
		"console: locks.example.com":                                           "f:1: console: expected a URL such as https://locks.example.com/",
		"webhooks:\n  - form: json\n":                                          `f:2: webhooks: each webhook requires exactly one of "url" and "url-file"`,
		"lock-held":                                                            `f:1: expected a mapping of "name: value" lines`,
		"rules: {lock-held\n":                                                  "f:",
		"\xff\xff":                                                             "f:",
	} {
		_, err := Read("f", []byte(text))
		require.ErrorContains(t, err, problem, "%q", text)
		require.NotContains(t, err.Error(), "\n")
	}
}

func TestValidate(t *testing.T) {
	t.Parallel()
	require.NoError(t, Validate(Defaults()))
	for _, wrong := range []Rule{
		{}, Defaults()[0], {ID: "a", When: "x", Severity: Warning}, {ID: "a", When: Lost}, {ID: "a", When: Held, Severity: Warning},
	} {
		require.ErrorIs(t, Validate(append(Defaults(), wrong)), recipes.ErrInvalid)
	}
}

func FuzzRead(f *testing.F) {
	f.Add(sampleRules)
	f.Add("a: &a [*a]\nrules: *a")
	f.Add("rules: &a\n  lock-held: *a")
	f.Fuzz(func(t *testing.T, text string) {
		c, err := Read("f", []byte(text))
		if err != nil {
			return
		}
		again, err := Read("g", []byte(Format(c.Rules)))
		require.NoError(t, err, "%s", Format(c.Rules))
		require.Equal(t, c.Rules, again.Rules)
		require.NoError(t, Validate(c.Rules))
	})
}
