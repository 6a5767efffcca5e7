package ui

import (
	"bytes"
	"encoding/json"
	"net/url"

	"github.com/lockctl/lockctl/console/internal/itemsearch"
	"github.com/lockctl/lockctl/internal/format/human"
)

const (
	// PreviewPath is the path that returns previews of items, relative to [Site.Base].
	PreviewPath = "/previews"

	maxPreview     = 200 // characters
	excerptContext = 40  // characters on each side of a match
)

// Preview returns the start of an item's value as one line of escaped text.
func Preview(value json.RawMessage) string {
	return human.Escape(itemsearch.Readable(string(compactJSON(value))), maxPreview)
}

func compactJSON(value json.RawMessage) json.RawMessage {
	var compact bytes.Buffer
	if json.Compact(&compact, value) != nil {
		return value
	}
	return compact.Bytes()
}

// previewURL returns the URL from which items.js requests previews, or "" if it must not.
func (m queueModel) previewURL() string {
	if !m.Query.SeesValues || m.Query.Static {
		return ""
	}
	return m.Site.page(PreviewPath, url.Values{"backend": {m.Backend.Name}, "name": {m.Object.Name}})
}

// An excerpt is escaped text around a search term. Without a match, only Before is set.
type excerpt struct{ Before, Match, After string }

func newExcerpt(before, match, after string) excerpt {
	if runes := []rune(before); len(runes) > excerptContext {
		before = "…" + string(runes[len(runes)-excerptContext:])
	}
	return excerpt{human.Escape(before, human.Long), human.Escape(match, human.Long), human.Escape(after, excerptContext)}
}

// excerptsOf shows why an item matches. failure is set only for a match that the rest of its row does not explain.
func excerptsOf(item itemsearch.Item, terms itemsearch.Terms) (value, failure excerpt) {
	if len(terms) > 0 {
		if value = newExcerpt(terms.Locate(itemsearch.ValueTexts(compactJSON(item.Raw))...)); value.Match != "" {
			return value, failure
		}
		if _, match, _ := terms.Locate(item.ID, item.Dead, item.LastError); match == "" {
			failure = newExcerpt(terms.Locate(itemsearch.FailureTexts(item.Failures)...))
		}
	}
	return excerpt{Before: Preview(item.Raw)}, failure
}
