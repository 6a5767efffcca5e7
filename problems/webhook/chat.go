package webhook

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/lockctl/lockctl/internal/text/termtext"
	"github.com/lockctl/lockctl/problems"
)

// A chatMessage is the request body in the "slack" format. Slack displays Blocks and uses Text for push notifications.
// Mattermost displays only Text, as Markdown. Both fields therefore contain the whole message, in markup that means
// the same to both services.
type chatMessage struct {
	Text   string       `json:"text"`
	Blocks []slackBlock `json:"blocks"`
}

type slackBlock struct {
	Type string    `json:"type"`
	Text slackText `json:"text"`
}

type slackText struct {
	Type     string `json:"type"`
	Text     string `json:"text"`
	Verbatim bool   `json:"verbatim"` // keeps Slack from turning names into links or mentions
}

const (
	maxChatProblems = 10 // listed in one message

	// maxChatList limits the list of problems, in bytes, and leaves room for one more line. Either service may split a
	// text of more than 4,000 characters, which could separate a name from its quotes.
	maxChatList = 3800

	// These limits, in bytes after escaping, add up to less than the 3,000 characters that Slack allows in a block.
	maxChatWord = 100 // a rule, kind or backend
	maxChatName = 600
	maxChatText = 900
	maxChatLink = 1000

	// The entry of a cause lists losses until it has maxChatProblems of them or exceeds maxChatCause bytes.
	maxChatCause = 2000
	maxChatLoss  = 300 // for each of the name and the text
)

// newChatMessage returns the message for the first n notices, which must be ordered as by queue.topics. It counts the
// notices that it has no room to list, unless they include active critical problems, which it leaves for the next message.
func newChatMessage(notices []Notice) (m chatMessage, n int) {
	var entries []string
	size := 0
	for n < len(notices) && len(entries) < maxChatProblems {
		related := firstTopic(notices[n:])
		entry := chatEntry(related[0])
		if related[0].Cause != nil {
			entry = causeEntry(related)
		}
		size += len(entry) + len("\n\n")
		if size > maxChatList {
			break
		}
		n, entries = n+len(related), append(entries, entry)
	}
	switch rest := notices[n:]; {
	case len(rest) == 0:
	case rest[0].Severity == problems.Critical && rest[0].Status == StatusBegun:
		entries = append(entries, "More critical problems follow in the next message.")
	default:
		n, entries = len(notices), append(entries, describeOmitted(rest))
	}
	m.Text = strings.Join(entries, "\n\n")
	for _, entry := range entries {
		// Only blocks escape "&", because Mattermost would display the escape sequence in a code span.
		m.Blocks = append(m.Blocks, slackBlock{"section", slackText{"mrkdwn", strings.ReplaceAll(entry, "&", "&amp;"), true}})
	}
	return m, n
}

// describeOmitted counts the notices that a message does not list.
func describeOmitted(notices []Notice) string {
	resolved := 0
	for _, n := range notices {
		if n.Status == StatusOver {
			resolved++
		}
	}
	return fmt.Sprintf("and %d more (warning: %d, resolved: %d)", len(notices), len(notices)-resolved, resolved)
}

// firstTopic returns the leading notices that belong to one topic.
func firstTopic(notices []Notice) []Notice {
	id := func(n Notice) topicID { return topicOf(n.Problem, n.Status == StatusOver) }
	end := 1
	for end < len(notices) && notices[end].Cause != nil && id(notices[end]) == id(notices[0]) {
		end++
	}
	return notices[:end]
}

func chatStatus(n Notice) string {
	switch {
	case n.Status == StatusOver:
		return ":white_check_mark: resolved"
	case n.Severity == problems.Critical:
		return ":red_circle: critical"
	}
	return ":warning: warning"
}

// causeEntry describes a cause and its lost locks. It links to the overview, where they are one problem.
func causeEntry(losses []Notice) string {
	n := losses[0]
	entry := chatStatus(n) + " " + codeSpan(n.Rule, maxChatWord) + " on " + codeSpan(n.Backend, maxChatWord) + ": " + codeSpan(n.Cause.Text, maxChatLoss)
	if overview, _, _ := strings.Cut(n.Link, objectPath); overview != "" && len(overview) <= maxChatLink {
		entry += " <" + overview + "|Open in the console>"
	}
	for i, loss := range losses {
		if i == maxChatProblems || len(entry) > maxChatCause {
			return entry + fmt.Sprintf("\nand %d more", len(losses)-i)
		}
		entry += "\n" + codeSpan(loss.Name, maxChatLoss) + " " + codeSpan(loss.Text, maxChatLoss)
	}
	return entry
}

// chatEntry describes one problem.
func chatEntry(n Notice) string {
	entry := chatStatus(n) + " " + codeSpan(n.Rule, maxChatWord) + " " + codeSpan(cmp.Or(n.Name, n.Backend), maxChatName)
	if n.Name != "" {
		entry += " (" + codeSpan(n.Kind, maxChatWord) + " on " + codeSpan(n.Backend, maxChatWord) + ")"
	}
	if n.Link != "" && len(n.Link) <= maxChatLink {
		entry += " <" + n.Link + "|Open in the console>"
	}
	return entry + "\n" + codeSpan(n.Text, maxChatText)
}

// lookalikes replaces the characters that stay active in a code span, and have no escape sequence that works in both
// services. A backtick ends the span, and angle brackets form mentions and links.
var lookalikes = strings.NewReplacer("`", "'", "<", "‹", ">", "›")

// codeSpan quotes untrusted text, so that a chat service finds no mentions, links, emoji or markup in it. It truncates
// the text after limit bytes.
func codeSpan(text string, limit int) string {
	text = strings.TrimSpace(lookalikes.Replace(termtext.Escape(text)))
	for i, r := range text {
		if r == '&' {
			limit -= len("amp;")
		}
		if i >= limit {
			text = text[:i] + "…"
			break
		}
	}
	return "`" + cmp.Or(text, "-") + "`"
}
