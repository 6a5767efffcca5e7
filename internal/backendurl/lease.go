package backendurl

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/parse"
	"github.com/lockctl/lockctl/recipes"
)

// ParseLeaseParams parses the query of a lease store URL that has no server list. It stores ttl and poll in o unless they
// are already set there. driverParams lists the other valid parameters. Errors are of type *recipes.InvalidError.
func ParseLeaseParams(query string, o *recipes.LeaseOptions, driverParams ...string) (url.Values, error) {
	bad := func(format string, args ...any) (url.Values, error) {
		return nil, &recipes.InvalidError{Field: "URL", Problem: fmt.Sprintf(format, args...)}
	}
	values, err := url.ParseQuery(query)
	if err != nil {
		return bad("%s", malformedQuery(query))
	}
	known := append([]string{"ttl", "poll"}, driverParams...)
	for name, v := range values {
		if suggestion := closest(name, known); suggestion != "" && suggestion != name {
			return bad("has an invalid parameter %q; did you mean %s?", name, suggestion)
		}
		if !slices.Contains(known, name) || len(v) != 1 || v[0] == "" {
			return bad("has an invalid parameter %q; valid parameters are %s (each at most once, with a value)", name, strings.Join(known, ", "))
		}
	}
	for name, dst := range map[string]*time.Duration{"ttl": &o.TTL, "poll": &o.Poll} {
		text := values.Get(name)
		if text == "" || *dst != 0 {
			continue
		}
		if *dst, err = parse.PositiveDuration(text); err != nil {
			return bad("has an invalid %s %.60q: %v", name, text, err)
		}
	}
	return values, nil
}
