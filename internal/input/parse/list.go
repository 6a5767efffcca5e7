package parse

import (
	"errors"
	"strings"
)

// List splits text at commas and trims the items. It drops empty items, such as the one after a trailing comma. It
// refuses a list without items, because an unset shell variable must not turn a filter off.
func List(text string) ([]string, error) {
	var items []string
	for item := range strings.SplitSeq(text, ",") {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	if len(items) == 0 {
		return nil, errors.New("expected a value, or several separated by commas")
	}
	return items, nil
}
