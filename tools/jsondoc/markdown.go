package main

import (
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

var (
	quoted    = regexp.MustCompile(`"[^"]*"`)
	valueList = regexp.MustCompile(`(?m)^Values of ("\w+"):\n((?:  .*\n)+)`)
	// relativeLinks makes links from the root of the repository relative to the page.
	relativeLinks = strings.NewReplacer("]("+pagePath+"#", "](#", "](docs/reference/", "](", "](docs/", "](../")
)

// description converts a field's comment to Markdown. It returns "" if the comment is empty.
func description(goName, comment string) string {
	text, _, _ := strings.Cut(comment, "\n\n")
	text = strings.TrimPrefix(strings.TrimPrefix(markdown(text), goName+" is "), goName+" are ")
	if text == "" {
		return ""
	}
	first, size := utf8.DecodeRuneInString(text)
	return string(unicode.ToUpper(first)) + strings.TrimSuffix(text[size:], ".") + "."
}

// markdown converts comment text to the content of a table cell.
func markdown(text string) string {
	text = quoted.ReplaceAllStringFunc(strings.Join(strings.Fields(text), " "), func(q string) string {
		if q != `""` {
			q = strings.Trim(q, `"`)
		}
		return "`" + q + "`"
	})
	return strings.ReplaceAll(relativeLinks.Replace(text), "|", `\|`)
}

// valueTable converts the list of values in a struct's comment to a table. It returns "" if there is no such list.
func valueTable(doc string) string {
	m := valueList.FindStringSubmatch(doc)
	if m == nil {
		return ""
	}
	cells := [][]string{{markdown(m[1]), "Description", "Fields"}}
	for _, item := range strings.Split("\n"+m[2], "\n  - ")[1:] {
		value, text, _ := strings.Cut(markdown(item), ": ")
		text, fields, _ := strings.Cut(text, " Fields: ")
		cells = append(cells, []string{value, text, strings.TrimSuffix(fields, ".")})
	}
	return table(cells) + "\n"
}

// table formats a table whose first row is the header.
func table(cells [][]string) string {
	var b strings.Builder
	for i, line := range cells {
		b.WriteString("| " + strings.Join(line, " | ") + " |\n")
		if i == 0 {
			b.WriteString(strings.Repeat("|---", len(line)) + "|\n")
		}
	}
	return b.String()
}
