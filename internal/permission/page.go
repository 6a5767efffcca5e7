package permission

import (
	_ "embed"
	"fmt"
	"slices"
	"strings"
)

//go:generate go run gen.go ../../docs/reference/permissions.md

// PagePath is the location of the reference page, for error messages.
const PagePath = "docs/reference/permissions.md"

//go:embed page.md.in
var template string

// Page returns the reference page, as Markdown.
func Page() string {
	return strings.NewReplacer(
		"{uses}", usesTable(),
		"{spaces}", spacesTable(),
		"{etcd}", indented(Etcd().Grant("app", Etcd().Needs(Queues))),
		"{zookeeper}", indented(ZooKeeper().Grant("app", ZooKeeper().Needs(Queues))),
		"{postgresql}", script(PostgreSQL(false), "sql", "--"),
		"{postgresql-leases}", script(PostgreSQL(true), "sql", "--"),
		"{mysql}", script(MySQL(false), "sql", "--"),
		"{mysql-leases}", script(MySQL(true), "sql", "--"),
		"{redis}", script(Redis(false), "text", "#"),
		"{redis-leases}", script(Redis(true), "text", "#"),
		"{redis-cluster}", RedisCluster,
		"{dynamodb}", actionsTable(DynamoDB(), "Actions on the table"),
		"{kubernetes}", actionsTable(Kubernetes(), "Verbs on `leases` in `coordination.k8s.io`"),
	).Replace(template)
}

func indented(lines []string) string { return "    " + strings.Join(lines, "\n    ") }

// codes returns a comma-separated list of words in code spans.
func codes[S ~string](words []S) string {
	spans := make([]string, len(words))
	for i, word := range words {
		spans[i] = "`" + string(word) + "`"
	}
	return strings.Join(spans, ", ")
}

func usesTable() string {
	table := "| Use | Covers |\n|---|---|"
	for _, d := range slices.Concat(recipes, others) {
		table += fmt.Sprintf("\n| `%s` | %s |", d.use, d.covers)
	}
	return table
}

func spacesTable() string {
	table := "| Use | Write access under the root | On etcd, also |\n|---|---|---|"
	for i, r := range spaceRows() {
		var more []string
		for _, p := range Etcd().Rows[i].Needs[1+len(r.spaces):] {
			more = append(more, p.Object)
		}
		table += fmt.Sprintf("\n| %s | %s | %s |", codes(r.uses), codes(r.spaces), codes(more))
	}
	return table
}

func actionsTable(s Store, header string) string {
	table := "| Use | " + header + " |\n|---|---|"
	for _, r := range s.Rows {
		var actions []string
		for _, p := range r.Needs {
			actions = append(actions, p.Action)
		}
		table += fmt.Sprintf("\n| %s | %s |", codes(r.Uses), codes(actions))
	}
	return table
}

// script returns a code block with the grants for each row.
func script(s Store, language, comment string) string {
	var parts []string
	for _, r := range s.Rows {
		title := Names(r.Uses)
		if r.Adds != nil {
			title += ": the first group, and also"
		}
		parts = append(parts, comment+" "+title+"\n"+strings.Join(s.Grant("app", r.Own()), "\n"))
	}
	return "```" + language + "\n" + strings.Join(parts, "\n\n") + "\n```"
}

// Names returns a comma-separated list of uses, in which "every recipe" can replace the recipes.
func Names(uses []Use) string {
	var names []string
	if !slices.ContainsFunc(recipes, func(d description) bool { return !slices.Contains(uses, d.use) }) {
		names, uses = []string{"every recipe"}, slices.DeleteFunc(slices.Clone(uses), Use.IsRecipe)
	}
	for _, u := range uses {
		names = append(names, string(u))
	}
	return strings.Join(names, ", ")
}
