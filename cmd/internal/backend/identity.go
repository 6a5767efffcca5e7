package backend

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/connect/backendurl"
)

// identify asks the driver for the backend's identity. If the URL is invalid, Open reports that.
func (b *Backend) identify() {
	b.identity, b.invalid = b.Store.identify(b.url)
	if b.invalid != nil {
		return
	}
	plain, err := b.Store.identify(b.Address())
	hidden := strings.HasSuffix(b.Address(), hiddenAddress)
	b.qualified = !hidden && (err != nil || plain.URL("") != b.identity.URL(""))
}

// ID returns the backend's identity: a canonical URL with everything that locates its data, and no secrets.
func (b Backend) ID() string {
	if b.invalid != nil {
		return b.Address()
	}
	return b.identity.URL(b.Store.Schemes[0])
}

// Name returns a URL that selects the backend's data and is safe to show. It is the Address if that is sufficient.
func (b Backend) Name() string {
	if b.qualified {
		return b.identity.URL(b.Scheme())
	}
	return b.Address()
}

// Label returns the backend's alias. Without one, it returns the Address, or the Name if another selected backend has
// the same address. The IDs of problems depend on it.
func (b Backend) Label() string {
	switch {
	case b.Alias != "":
		return b.Alias
	case b.sharesAddress:
		return b.Name()
	}
	return b.Address()
}

// SameAs reports whether two backends have the same identity.
func (b Backend) SameAs(other Backend) bool { return b.ID() == other.ID() }

// CanShareAddress reports whether a backend with the same Address can have other data.
func (b Backend) CanShareAddress() bool { return !b.Store.rootInPath }

// WithLogin returns the backend with an identity that includes its login, if the login can select other data.
func (b Backend) WithLogin() Backend {
	if id := b.identity.WithLogin(); id.URL("") != b.identity.URL("") {
		b.identity, b.qualified = id, true
	}
	return b
}

// distinguish gives different identities and labels to backends that are selected together.
func distinguish(all []Backend) []Backend {
	result := slices.Clone(all)
	for i, b := range all {
		for _, other := range all {
			if b.SameAs(other) && b.identity.Login != other.identity.Login {
				result[i] = b.WithLogin()
			}
		}
	}
	for i, b := range result {
		result[i].sharesAddress = slices.ContainsFunc(result, func(other Backend) bool {
			return other.Address() == b.Address() && !other.SameAs(b)
		})
	}
	return result
}

// Validate returns an error if the driver cannot identify the backend's data.
func (b Backend) Validate() error { return b.invalid }

// MayBe reports whether two backends can have the same data, as far as their URLs show. See [Backend.CheckSameData].
func (b Backend) MayBe(other Backend) bool {
	if b.invalid != nil || other.invalid != nil {
		return b.Address() == other.Address()
	}
	undecided := slices.Concat(b.identity.LoginSelects, other.identity.LoginSelects)
	decided := func(id backendurl.Identity, store Store) string {
		for _, name := range undecided {
			id = id.With(name, "")
		}
		return id.URL(store.Schemes[0])
	}
	return decided(b.identity, b.Store) == decided(other.identity, other.Store)
}

// CheckSameData returns an error unless other has the same data as b. If that depends on their logins, it asks the driver,
// which may connect.
func (b Backend) CheckSameData(ctx context.Context, other Backend) error {
	ours, theirs := b.WithLogin().ID(), other.WithLogin().ID()
	if ours != theirs && b.MayBe(other) && b.Store.locate != nil {
		ctx, cancel := context.WithTimeout(ctx, 2*RequestTimeout)
		defer cancel()
		var err error
		if ours, err = b.Store.locate(ctx, b.url); err == nil {
			theirs, err = b.Store.locate(ctx, other.url)
		}
		if err != nil {
			return fmt.Errorf("cannot verify which data the URL selects: %w", err)
		}
	}
	if ours != theirs {
		return cmdutil.UsageErrorf("the URL selects %s instead of %s", theirs, ours)
	}
	return nil
}
