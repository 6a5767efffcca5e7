package backendurl

import (
	"net/url"
	"strings"

	"github.com/lockctl/lockctl/internal/input/parse"
)

// LeasesParam is the parameter that selects the lease client of a SQL database or Redis.
const LeasesParam = "leases"

// LeasesAdvice ends the error for a user or server that cannot run the full client, but may be able to run the lease client.
const LeasesAdvice = "for unordered locks and elections that ignore freezes, add leases=true to the URL (DialLeases in Go)"

// SelectsLeases reports whether a URL has leases=true. It returns a *recipes.InvalidError if the parameter is malformed, and
// leaves the rest of the URL to the driver.
func SelectsLeases(raw string) (bool, error) {
	raw, _ = CutUserinfo(raw)
	_, query, _ := strings.Cut(raw, "?")
	values, _ := url.ParseQuery(query)
	if !values.Has(LeasesParam) {
		return false, nil
	}
	leases, err := parse.Bool(values.Get(LeasesParam))
	if err != nil || len(values[LeasesParam]) > 1 {
		return false, invalid("must specify leases only once, as true or false")
	}
	return leases, nil
}

// RefuseLeases returns a *recipes.InvalidError if a URL that was passed to a driver's Dial selects the lease client.
func RefuseLeases(raw string) error {
	leases, err := SelectsLeases(raw)
	if leases {
		return invalid("selects the lease client: remove leases=true, or call the driver's DialLeases")
	}
	return err
}
