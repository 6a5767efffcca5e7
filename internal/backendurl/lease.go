package backendurl

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// LeaseParams reads the query of a store of leases whose URL names no servers. ttl and poll go into
// the options, where those have none; own are the store's other parameters. It returns a *recipes.InvalidError.
func LeaseParams(query string, o *recipes.LeaseOptions, own ...string) (url.Values, error) {
	bad := func(format string, args ...any) (url.Values, error) {
		return nil, &recipes.InvalidError{Field: "URL", Problem: fmt.Sprintf(format, args...)}
	}
	values, err := url.ParseQuery(query)
	if err != nil {
		return bad("has a malformed query string")
	}
	known := append([]string{"ttl", "poll"}, own...)
	for name, v := range values {
		if !slices.Contains(known, name) || len(v) != 1 || v[0] == "" {
			return bad("has an invalid parameter %q; valid parameters are %s (each at most once, with a value)", name, strings.Join(known, ", "))
		}
	}
	for name, into := range map[string]*time.Duration{"ttl": &o.TTL, "poll": &o.Poll} {
		text := values.Get(name)
		if text == "" || *into != 0 {
			continue
		}
		if *into, err = time.ParseDuration(text); err != nil || *into <= 0 {
			return bad("has an invalid %s %.60q: %s", name, text, DurationProblem(text))
		}
	}
	return values, nil
}
