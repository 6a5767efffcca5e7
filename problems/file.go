package problems

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/lockctl/lockctl/internal/input/parse"
	"github.com/lockctl/lockctl/internal/yamlfile"
	"github.com/lockctl/lockctl/recipes"
)

// A Config is the contents of a rules file.
type Config struct {
	Rules    []Rule // the effective rules: the defaults with any overrides, followed by the added rules
	Webhooks []Webhook
	Console  string   // the console's external URL, used for links; "" if not set
	Warnings []string // likely mistakes in the file, each with its line and a fix
}

// A Webhook configures a receiver of problem notifications. Package webhook delivers them.
type Webhook struct {
	URL        string
	URLFile    string // a file that contains the URL, for URLs that are secret
	SecretFile string // a file that contains the signing key; optional
	Form       string // the payload format: "json", "slack" or "alertmanager"; "" infers it from the URL
	// ShowErrors adds the errors of jobs and queue items to the problems' texts. They can contain secrets.
	ShowErrors bool
	// Severity and Names filter the problems that are sent. An empty value matches all problems.
	Severity Severity
	Names    []string // patterns, as in Rule.Names
}

// Wants reports whether p matches the webhook's filters.
func (w Webhook) Wants(p Problem) bool {
	return (w.Severity == "" || w.Severity == p.Severity) && (len(w.Names) == 0 || matches(w.Names, p.Name))
}

const (
	maxRules    = 100 // each rule has its own metric series
	maxWebhooks = 100
)

// An Error describes a mistake in a rules file.
type Error = yamlfile.Error

// Read parses a YAML rules file, which overrides and extends the default rules. The file name is used in
// errors and to resolve relative paths. If data is invalid, Read returns an [*Error].
func Read(file string, data []byte) (Config, error) {
	r := reader{Config: Config{Rules: Defaults()}, Reader: yamlfile.Reader{File: file}}
	if err := r.Read(data, yamlfile.Fields{"rules": r.rules, "webhooks": r.webhooks, "console": r.console}); err != nil {
		return Config{}, err
	}
	r.Config.Warnings = r.Reader.Warnings
	return r.Config, nil
}

// A reader reads a document into a Config.
type reader struct {
	yamlfile.Reader
	Config
}

func (r *reader) rules(node *yaml.Node) error {
	return r.Each(node, func(key, value *yaml.Node) error {
		if !isValidID(key.Value) {
			return r.Errorf(key, `invalid rule name %q: use up to 63 lowercase letters, digits and "-", starting with a letter or digit`, key.Value)
		}
		i := slices.IndexFunc(r.Rules, func(rule Rule) bool { return rule.ID == key.Value })
		rule := Rule{ID: key.Value, Severity: Warning}
		if i >= 0 {
			rule = r.Rules[i]
		}
		if err := r.rule(key, value, &rule); err != nil {
			return r.WrapField(key.Value, err)
		}
		if i >= 0 {
			r.Rules[i] = rule
		} else {
			r.Rules = append(r.Rules, rule)
		}
		if len(r.Rules) > maxRules {
			return r.Errorf(key, "too many rules; the maximum is %d", maxRules)
		}
		return nil
	})
}

// isValidID reports whether text is a valid rule ID.
func isValidID(text string) bool {
	return text != "" && len(text) <= 63 && text[0] != '-' && strings.Trim(text, "abcdefghijklmnopqrstuvwxyz0123456789-") == ""
}

// rule reads a rule's fields into rule, which may already hold a default rule.
func (r *reader) rule(key, node *yaml.Node, rule *Rule) error {
	original := rule.When
	common := r.commonFields(&rule.LongerThan, &rule.AtLeast, &rule.Severity, &rule.Off, &rule.Names)
	common["when"] = func(n *yaml.Node) error { return r.Choice(n, (*string)(&rule.When), conditions()) }
	common["kinds"] = func(n *yaml.Node) error { return r.kinds(n, &rule.Kinds) }
	var except *yaml.Node // read last, because its valid fields depend on the condition
	common["except"] = func(n *yaml.Node) error { except = n; return nil }
	if err := r.Fields(node, common); err != nil {
		return err
	}
	defaults := defaultRule(rule.When)
	rule.LongerThan, rule.AtLeast = cmp.Or(rule.LongerThan, defaults.LongerThan), cmp.Or(rule.AtLeast, defaults.AtLeast)
	if len(rule.Kinds) == 0 {
		rule.Kinds = defaults.Kinds
	}
	problem := rule.When.thresholdProblem(rule.LongerThan, rule.AtLeast)
	switch {
	case rule.When == "":
		return r.Errorf(key, `not a default rule, so the "when" field is required`)
	case original != "" && original != rule.When:
		return r.Errorf(key, "cannot change this rule's condition, which is %q; add a rule with a different name", original)
	case len(rule.Kinds) > 0 && !rule.When.appliesToLocks():
		return r.Errorf(key, `"kinds" applies only to the conditions held, waiting and lost`)
	case problem != "":
		return r.Errorf(key, "%s", problem)
	case except != nil:
		return r.WrapField("except", r.exceptions(except, rule))
	}
	return nil
}

// defaultRule returns the default rule for a condition.
func defaultRule(when Condition) Rule {
	for _, rule := range Defaults() {
		if rule.When == when {
			return rule
		}
	}
	return Rule{}
}

func conditions() (all []string) {
	for _, rule := range Defaults() {
		all = append(all, string(rule.When))
	}
	return all
}

// thresholdProblem describes a threshold that is set but does not apply to the condition, or returns "".
func (c Condition) thresholdProblem(longer time.Duration, least int) string {
	switch {
	case longer != 0 && !c.timed():
		return fmt.Sprintf(`"longer-than" does not apply to the condition %q`, c)
	case least != 0 && c != DeadLetters:
		return fmt.Sprintf(`"at-least" does not apply to the condition %q`, c)
	}
	return ""
}

// commonFields returns the readers for the fields that rules and exceptions share.
func (r *reader) commonFields(longer *time.Duration, least *int, severity *Severity, off *bool, names *[]string) yamlfile.Fields {
	return yamlfile.Fields{
		"longer-than": func(n *yaml.Node) error { return r.duration(n, longer) },
		"at-least": func(n *yaml.Node) (err error) {
			*least, err = parse.Int(n.Value)
			if err != nil || *least < 1 {
				return r.Errorf(n, "expected a positive integer")
			}
			return nil
		},
		"severity": func(n *yaml.Node) error { return r.severity(n, severity) },
		"enabled": func(n *yaml.Node) error {
			var on bool
			err := r.boolean(n, &on)
			*off = !on
			return err
		},
		"names": func(n *yaml.Node) error { return r.ParseList(n, names) },
	}
}

func (r *reader) exceptions(node *yaml.Node, rule *Rule) error {
	rule.Except = nil
	return r.List(node, "each exception", func(item *yaml.Node) error {
		e := Exception{}
		if err := r.Fields(item, r.commonFields(&e.LongerThan, &e.AtLeast, &e.Severity, &e.Off, &e.Names)); err != nil {
			return err
		}
		if len(e.Names) == 0 {
			return r.Errorf(item, `each exception requires "names"`)
		}
		if problem := rule.When.thresholdProblem(e.LongerThan, e.AtLeast); problem != "" {
			return r.Errorf(item, "%s", problem)
		}
		rule.Except = append(rule.Except, e)
		return nil
	})
}

func (r *reader) webhooks(node *yaml.Node) error {
	return r.List(node, "each webhook", func(item *yaml.Node) error {
		w := Webhook{}
		err := r.Fields(item, yamlfile.Fields{
			"url":         func(n *yaml.Node) error { return r.ParseString(n, &w.URL) },
			"url-file":    func(n *yaml.Node) error { return r.Path(n, &w.URLFile) },
			"secret-file": func(n *yaml.Node) error { return r.Path(n, &w.SecretFile) },
			"form":        func(n *yaml.Node) error { return r.Choice(n, &w.Form, []string{"json", "slack", "alertmanager"}) },
			"show-errors": func(n *yaml.Node) error { return r.boolean(n, &w.ShowErrors) },
			"severity":    func(n *yaml.Node) error { return r.severity(n, &w.Severity) },
			"names":       func(n *yaml.Node) error { return r.ParseList(n, &w.Names) },
		})
		switch {
		case err != nil:
			return err
		case (w.URL == "") == (w.URLFile == ""):
			return r.Errorf(item, `each webhook requires exactly one of "url" and "url-file"`)
		case len(r.Webhooks) == maxWebhooks:
			return r.Errorf(item, "too many webhooks; the maximum is %d", maxWebhooks)
		}
		r.Webhooks = append(r.Webhooks, w)
		return nil
	})
}

func (r *reader) console(node *yaml.Node) error {
	if u, err := url.Parse(node.Value); err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return r.Errorf(node, "expected a URL such as https://locks.example.com/")
	}
	return r.ParseString(node, &r.Console)
}

func (r *reader) severity(node *yaml.Node, to *Severity) error {
	return r.Choice(node, (*string)(to), []string{string(Warning), string(Critical)})
}

func (r *reader) kinds(node *yaml.Node, to *[]recipes.Kind) error {
	var names []string
	if err := r.ParseList(node, &names); err != nil {
		return err
	}
	*to = nil
	var locks []string
	for _, kind := range recipes.Kinds() {
		if kind.Family() == recipes.KindLock {
			locks = append(locks, string(kind))
		}
	}
	for _, name := range names {
		if !slices.Contains(locks, name) {
			return r.Errorf(node, "%q is not one of %s", name, strings.Join(locks, ", "))
		}
		*to = append(*to, recipes.Kind(name))
	}
	return nil
}

func (r *reader) boolean(node *yaml.Node, to *bool) (err error) {
	*to, err = parse.Bool(node.Value)
	if err != nil {
		return r.Errorf(node, "%v", err)
	}
	return nil
}

// duration reads a duration such as 30m, 4h or 2d.
func (r *reader) duration(node *yaml.Node, to *time.Duration) error {
	d, err := parse.PositiveDuration(node.Value)
	if err != nil {
		return r.Errorf(node, "%v", err)
	}
	*to = d
	return nil
}
