package backendurl

import (
	"net/url"
	"slices"
	"strings"
)

// An Identity is everything in a URL that locates a backend's data, in one spelling and without secrets. History databases
// store the result of [Identity.URL], so the identity of a URL must not change between releases.
type Identity struct {
	Servers []string // in any order; a region or a namespace if the store's URLs name no server
	Path    string   // "" or a path with a leading slash
	Params  Params   // such as a table or a key prefix; an empty value stands for the default
	// Login is a parameter that usually selects only credentials, but can also select other data, as a PostgreSQL user with
	// its own search_path does. It is not part of the URL.
	Login Param
	// LoginSelects lists the parameters in which another URL can differ, and still select the same data as Login does.
	LoginSelects []string
}

// Identity returns the identity of path on the URL's servers.
func (u URL) Identity(path string) Identity {
	if Network(u.Servers[0]) == "unix" {
		return Identity{Path: path}.With("socket", u.Servers[0])
	}
	return Identity{Servers: u.Servers, Path: path}
}

// With returns a copy of id in which the named parameter has the given value.
func (id Identity) With(name, value string) Identity {
	id.Params = slices.Clone(id.Params)
	id.Params.Set(name, value)
	return id
}

// WithLogin returns a copy of id whose URL includes Login.
func (id Identity) WithLogin() Identity { return id.With(id.Login.Name, id.Login.Value) }

// URL returns the canonical URL of the data.
func (id Identity) URL(scheme string) string {
	servers := strings.Split(strings.ToLower(strings.Join(id.Servers, ",")), ",")
	slices.Sort(servers)
	text := scheme + "://" + strings.Join(slices.Compact(servers), ",") + (&url.URL{Path: id.Path}).EscapedPath()
	params := slices.DeleteFunc(slices.Clone(id.Params), func(p Param) bool { return p.Value == "" })
	if len(params) == 0 {
		return text
	}
	return text + "?" + strings.NewReplacer("%2F", "/", "%3A", ":").Replace(params.Encode())
}

// WithoutPasswordFile removes the password-file parameter, so that a SQL URL can be parsed without reading that file.
func WithoutPasswordFile(raw string) string {
	address, query, found := strings.Cut(raw, "?")
	if !found {
		return raw
	}
	isFile := func(param string) bool { return strings.HasPrefix(param, "password-file=") }
	return address + "?" + strings.Join(slices.DeleteFunc(strings.Split(query, "&"), isFile), "&")
}
