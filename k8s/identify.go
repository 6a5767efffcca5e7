package k8s

import (
	"strings"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
)

// Identify returns the identity of the data that a URL selects, without connecting. It is not intended for other programs.
func Identify(rawURL string) (id backendurl.Identity, err error) {
	var o Options
	params, err := parseURL(rawURL, &o)
	if err != nil {
		return id, err
	}
	id.Servers = []string{o.Namespace}
	id.Login = backendurl.Param{Name: "kubeconfig", Value: params.Get("kubeconfig")}
	if !params.Has("context") {
		return id.WithLogin(), nil
	}
	id.LoginSelects = []string{"kubeconfig"}
	return id.With("context", params.Get("context")), nil
}

// Locate returns the API server and namespace that a URL selects. Two kubeconfig files can use one context name for
// different clusters. It is not intended for other programs.
func Locate(rawURL string) (string, error) {
	var o Options
	config, err := resolveURL(rawURL, &o)
	if err != nil {
		return "", err
	}
	server, _ := backendurl.CutUserinfo(strings.TrimSuffix(config.Host, "/"))
	return "namespace " + o.Namespace + " at " + strings.TrimSuffix(server, ":443"), nil
}
