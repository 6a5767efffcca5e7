package webhook

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/problems"
)

// changesOf returns n changes for the names prefix0, prefix1 and so on.
func changesOf(prefix string, n int, severity problems.Severity, resolved bool) (changes []problems.Change) {
	for i := range n {
		c := problems.Change{Problem: problem(fmt.Sprint(prefix, i))}
		c.Problem.Severity = severity
		if resolved {
			c.Over = begun
		}
		changes = append(changes, c)
	}
	return changes
}

func TestChatMessageIsCompleteWithoutBlocks(t *testing.T) {
	t.Parallel()
	m, n := newChatMessage([]Notice{
		newNotice(started("a&b")[0], "https://c.example/"),
		newNotice(problems.Change{Problem: problems.Problem{Rule: "backend-away", Backend: "etcd", Text: "unreachable"}, Over: begun}, ""),
	})
	require.Equal(t, 2, n)
	first := ":warning: warning `lock-held` `a&b` (`mutex` on `etcd`) " +
		"<https://c.example/object?backend=etcd&kind=mutex&name=a%26b|Open in the console>\n`held by ‹!channel› & co`"
	second := ":white_check_mark: resolved `backend-away` `etcd`\n`unreachable`"
	require.Equal(t, chatMessage{Text: first + "\n\n" + second, Blocks: []slackBlock{
		{"section", slackText{"mrkdwn", strings.ReplaceAll(first, "&", "&amp;"), true}}, {"section", slackText{"mrkdwn", second, true}},
	}}, m)
}

// TestChatMessageKeepsTextAsText checks that whatever a name contains, it stays inside a code span and within the limits.
func TestChatMessageKeepsTextAsText(t *testing.T) {
	t.Parallel()
	span := regexp.MustCompile("`[^`<>\n]+`")
	for _, text := range []string{
		"@channel", "@here @ann ~town-square #tag", "<!channel>", "<@U123>", "<https://evil.example|click>", "[click](https://evil.example)",
		"![](https://evil.example/a.png)", "www.evil.example", "*bold* _x_ ~y~ :tada:", "` @all `", "```", `a\`, "a\n\n# heading\n@all",
		"&lt;!here&gt;", " ", "\xff\u202e", strings.Repeat("&", 2000), strings.Repeat("<", 2000), strings.Repeat("\x00é", 2000),
	} {
		p := problem(text)
		p.Text, p.Backend = text, text
		notices := make([]Notice, maxBatch)
		for i := range notices {
			notices[i] = newNotice(problems.Change{Problem: p}, "")
		}
		m, _ := newChatMessage(notices)
		require.Less(t, len(m.Text), 4000)
		require.True(t, utf8.ValidString(m.Text))
		require.Regexp(t, `^(:warning: warning X X \(X on X\)\nX\n\n)+and \d+ more \(warning: \d+, resolved: 0\)$`, span.ReplaceAllString(m.Text, "X"), "%q", text)
		notices[0].Link = "https://c.example/" + strings.Repeat("x", maxChatLink-20)
		m, _ = newChatMessage(notices)
		require.Less(t, len(m.Blocks[0].Text.Text), 3000)
	}
}

func TestMostSevereProblemsAreNeverOmitted(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		form     string
		critical int
		omitted  string // in the message that lists the last critical problem
	}{
		{formatSlack, 1, "and 26 more (warning: 21, resolved: 5)"},
		{formatSlack, 23, "and 28 more (warning: 23, resolved: 5)"},
		{formatJSON, 70, ""},
		{formatAlertmanager, 70, ""},
	} {
		address, got := startReceiver(t, func(request) int { return http.StatusOK })
		s := startSender(t, Options{Webhooks: []problems.Webhook{{URL: address, Form: tc.form}}})
		changes := append(changesOf("resolved", 5, problems.Critical, true), changesOf("warning", 30, problems.Warning, false)...)
		s.Tell(append(changes, changesOf("urgent", tc.critical, problems.Critical, false)...))
		body := nextRequest(t, got).body
		for i := range tc.critical {
			if tc.form == formatSlack && i > 0 && i%maxChatProblems == 0 {
				require.Contains(t, body, "More critical problems follow")
				body = nextRequest(t, got).body
			}
			require.Regexp(t, fmt.Sprintf(`urgent%d\b`, i), body, tc.form)
		}
		if tc.form == formatSlack {
			var m chatMessage
			require.NoError(t, json.Unmarshal([]byte(body), &m))
			require.True(t, strings.HasSuffix(m.Text, tc.omitted), m.Text)
		}
	}
}

func TestFullQueueKeepsCriticalProblems(t *testing.T) {
	t.Parallel()
	q := newQueue(formatAlertmanager)
	q.add(changesOf("early", 1, problems.Critical, false))
	q.add(changesOf("warning", maxPending+1, problems.Warning, false))
	q.add(changesOf("late", 1, problems.Critical, false))
	for range 2 { // as queued, and as resent
		batch := due(q, maxPending)
		require.ElementsMatch(t, []string{"early0", "late0"}, []string{batch[0].Problem.Name, batch[1].Problem.Name})
		q.ack(batch)
		q.requeueActive()
	}
}

func TestInferFormat(t *testing.T) {
	t.Parallel()
	for address, want := range map[string]string{
		"https://hooks.slack.com/services/T/B/x":                    formatSlack,
		"https://chat.example/hooks/ybndrfg8ejkmcpqxot1uwisza3":     formatSlack,
		"https://example.com/chat/hooks/ybndrfg8ejkmcpqxot1uwisza3": formatSlack,
		"https://ops.example/hooks/lockctl":                         formatJSON,
		"http://127.0.0.1:9093/api/v2/alerts":                       formatAlertmanager,
	} {
		u, err := url.Parse(address)
		require.NoError(t, err)
		require.Equal(t, want, inferFormat(u), address)
	}
}
