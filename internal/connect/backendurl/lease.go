package backendurl

import (
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/lockctl/lockctl/internal/input/parse"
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
	if problem := ApplyLeaseParams(values.Get("ttl"), values.Get("poll"), o); problem != "" {
		return bad("%s", problem)
	}
	return values, nil
}

// ApplyLeaseParams stores the values of a URL's ttl and poll parameters in o, unless they are empty or already set
// there. It returns what is wrong with the URL, or "".
func ApplyLeaseParams(ttlText, pollText string, o *recipes.LeaseOptions) (problem string) {
	if ttlText != "" && o.TTL == 0 {
		ttl, err := parse.TTLRange(ttlText)
		if err != nil {
			return fmt.Sprintf("has an invalid ttl %.60q: %v", ttlText, err)
		}
		ttl.Default(&o.TTL, &o.MaxTTL)
	}
	if pollText != "" && o.Poll == 0 {
		var err error
		o.Poll, err = parse.PositiveDuration(pollText)
		if err != nil {
			return fmt.Sprintf("has an invalid poll %.60q: %v", pollText, err)
		}
	}
	return ""
}
