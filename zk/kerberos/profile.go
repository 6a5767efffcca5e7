package kerberos

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/lockctl/lockctl/internal/text/lazyregexp"
)

// A profile holds the values in krb5.conf by their space-separated path, such as "realms EXAMPLE.COM kdc". The library's
// parser is unsuitable: it ignores included files, and fails on valid settings such as nested blocks.
type profile map[string][]string

// readProfile reads the file at path or, if path is "", those of the default files that exist.
func readProfile(path string) (profile, error) {
	p, seen := profile{}, map[string]bool{}
	for _, file := range filepath.SplitList(cmp.Or(path, os.Getenv("KRB5_CONFIG"), "/etc/krb5.conf")) {
		if _, err := os.Stat(file); path == "" && errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err := p.include(file, seen); err != nil {
			return nil, invalidf("Kerberos configuration", "cannot be read: %v; set krb5-conf= to a valid file", err)
		}
	}
	return p, nil
}

func (p profile) include(file string, seen map[string]bool) error {
	if seen[file] {
		return nil
	}
	seen[file] = true
	data, err := readFile(file)
	if err != nil {
		return err
	}
	var scope []string
	for line := range strings.Lines(string(data)) {
		line = strings.TrimSpace(strings.ReplaceAll(line, "\t", " "))
		directive, operand, _ := strings.Cut(line, " ")
		name, value, _ := strings.Cut(line, "=")
		name, value = strings.TrimRight(name, " *"), strings.Trim(value, ` "`)
		switch {
		case line == "", line[0] == '#', line[0] == ';', line == "{":
		case directive == "include":
			err = p.include(strings.TrimSpace(operand), seen)
		case directive == "includedir":
			err = p.includeDir(strings.TrimSpace(operand), seen)
		case line[0] == '[':
			section, _, _ := strings.Cut(line[1:], "]")
			scope = []string{section}
		case line[0] == '}' && len(scope) > 1:
			scope = scope[:len(scope)-1]
		case strings.HasPrefix(value, "{"), value == "" && strings.HasSuffix(line, "="): // the brace can be on the next line
			scope = append(scope, name)
		default:
			key := strings.Join(scope, " ") + " " + name
			p[key] = append(p[key], value)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", file, err)
		}
	}
	return nil
}

// includedName matches the files that includedir reads, which excludes editors' and package managers' backups.
var includedName = lazyregexp.New(`^([\w-]+|[^.].*\.conf)$`)

func (p profile) includeDir(dir string, seen map[string]bool) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if err == nil && !e.IsDir() && includedName().MatchString(e.Name()) {
			err = p.include(filepath.Join(dir, e.Name()), seen)
		}
	}
	return err
}

func (p profile) first(key string) string { return cmp.Or(p[key]...) }

// realmOf returns the realm of host or of its closest domain, or "".
func (p profile) realmOf(host string) (realm string) {
	for host != "" && realm == "" {
		_, parent, _ := strings.Cut(host, ".")
		host, realm = parent, cmp.Or(p.first("domain_realm "+host), p.first("domain_realm ."+parent))
	}
	return realm
}

func (p profile) defaultCCache() string {
	name := cmp.Or(os.Getenv("KRB5CCNAME"), p.first("libdefaults default_ccache_name"), "/tmp/krb5cc_%{uid}")
	return strings.NewReplacer("%{uid}", strconv.Itoa(os.Getuid()), "%{euid}", strconv.Itoa(os.Geteuid()), "%{TEMP}", os.TempDir()).Replace(name)
}
