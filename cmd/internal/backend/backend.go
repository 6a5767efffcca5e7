// Package backend parses backend URLs, connects to backends, and knows what each store can do.
//
// It is the only CLI package that imports the drivers or distinguishes between their client types. Other packages ask
// [Backend.Supports] or [Backend.Require] about a [Feature], so giving a store a feature means changing its entry in
// store.go.
package backend

import (
	"net/url"
	"slices"
	"strings"
	"sync"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/recipes"
)

const (
	// DevAddress is where "lockctl dev" serves etcd. It is not etcd's standard port, so that the development server
	// neither conflicts with a real etcd nor is mistaken for one.
	DevAddress = "127.0.0.1:23790"
	// DefaultURL is the backend that is used if the user selects none.
	DefaultURL = "etcd://" + DevAddress

	// RenewalsPerTTL is higher than the library's default, because a command receives SIGTERM a quarter of the TTL
	// before the deadline. The extra renewals leave that much time after an outage of half the TTL.
	RenewalsPerTTL = 12

	maxAliasLength = 64
)

// A Backend is one configured instance of a store.
type Backend struct {
	Alias   string // the name that the user gave it with ALIAS=URL or as a context, or ""
	Context string // the name of the context that selected it, or ""
	Store   Store

	url       string // may contain a password
	isDefault bool
	exports   []string
	log       func(message string)
	warn      func(problem string) // like log, but drops repetitions

	identity      backendurl.Identity
	invalid       error // why the driver cannot identify the backend
	qualified     bool  // Address omits a part of the identity
	sharesAddress bool  // another selected backend has the same Address
}

// hiddenAddress follows the scheme in the Address of a URL whose password cannot be separated from the rest.
const hiddenAddress = "://..."

// Address returns the backend's URL without the user, the password and most parameters. JSON output, console names and
// history databases depend on its exact form. Backends can share an address, so compare [Backend.ID] and print [Backend.Name].
func (b Backend) Address() string {
	name, _ := backendurl.CutUserinfo(b.url)
	name, _, _ = strings.Cut(name, "?")
	if _, err := url.Parse(name); err == nil {
		return name + locationQuery(b.url)
	}
	// url.Parse rejects a list of servers with ports. If anything else is invalid, it may be part of a password.
	_, rest, _ := strings.Cut(name, "://")
	servers, _, _ := strings.Cut(rest, "/")
	for server := range strings.SplitSeq(servers, ",") {
		if _, err := url.Parse("//" + server); err != nil {
			return Scheme(name) + hiddenAddress
		}
	}
	return name
}

// DisplayName is like [Backend.Name], for a URL that need not be valid.
func DisplayName(backendURL string) string {
	if b, err := Parse(backendURL); err == nil {
		return b.Name()
	}
	return Address(backendURL)
}

// Address is like [Backend.Address], for a URL that need not be valid.
func Address(backendURL string) string {
	return Backend{url: backendurl.Canonical(backendURL)}.Address()
}

// user returns the user name before the URL's host, or "".
func (b Backend) user() string {
	_, user := backendurl.CutUserinfo(b.url)
	return user.Username()
}

// Scheme returns the scheme of the backend's URL.
func (b Backend) Scheme() string { return Scheme(b.url) }

// ParseList parses backend URLs, each with an optional "ALIAS=" prefix. Other users can see command-line arguments, so
// if fromFlag is set, it rejects a password and recommends the given environment variable instead of the flag.
func ParseList(env *cmdutil.Env, urls []string, fromFlag bool, flag, variable string) ([]Backend, error) {
	var all []Backend
	for _, text := range urls {
		alias, u, err := cutAlias(text)
		if err != nil {
			return nil, err
		}
		if alias != "" && slices.ContainsFunc(all, func(b Backend) bool { return b.Alias == alias }) {
			return nil, cmdutil.UsageErrorf("duplicate backend name %q", alias)
		}
		b, err := Parse(u)
		if err != nil {
			return nil, err
		}
		b.Alias = alias
		if fromFlag && HasPassword(u) {
			return nil, cmdutil.UsageErrorf("%s contains a password, which other users can see in the process list: "+
				"set the URL in %s, or omit the password and set LOCKCTL_PASSWORD", flag, variable)
		}
		var logged sync.Map // the console reconnects repeatedly to an unreachable backend
		b.log = func(message string) { env.Logf("%s: %s", b.Name(), message) }
		b.warn = func(problem string) {
			if _, again := logged.LoadOrStore(problem, true); !again {
				b.log(problem)
			}
		}
		for _, warning := range passwordFileWarnings(u) {
			b.warn(warning)
		}
		all = append(all, b)
	}
	return all, nil
}

// Parse returns the backend for a URL. The error for an unknown scheme does not quote the URL, which may contain a
// password.
func Parse(backendURL string) (Backend, error) {
	if problem := backendurl.StartProblem(backendURL); problem != "" {
		return Backend{}, cmdutil.UsageErrorf("backend URL %s", problem)
	}
	backendURL = backendurl.Canonical(backendURL)
	if store := storeFor(backendURL); store.Name != "" {
		b := Backend{url: backendURL, Store: store}
		b.identify()
		return b, checkURL(backendURL)
	}
	var schemes []string
	for _, store := range stores {
		schemes = append(schemes, store.Schemes...)
	}
	slices.Sort(schemes)
	last := len(schemes) - 1
	return Backend{}, cmdutil.UsageErrorf("backend URL must begin with %s: or %s:", strings.Join(schemes[:last], ":, "), schemes[last])
}

var (
	_ Client = (*recipes.Client)(nil)
	_ Client = (*recipes.LeaseClient)(nil)
	_ Client = (*recipes.UnfencedClient)(nil)
)
