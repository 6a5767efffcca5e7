package k8s

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/client-go/rest"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/connect/kubeapi"
	"github.com/lockctl/lockctl/recipes"
)

// Options configures a client. A nil *Options selects the defaults.
type Options struct {
	// Namespace is the namespace of the Leases. For Open, it defaults to "default". For Dial, it defaults to
	// the namespace in the URL, and then to that of the kubeconfig context or the pod.
	Namespace string
	// Lease holds the options that are common to all lease stores.
	Lease recipes.LeaseOptions
}

// Open returns a client for an existing Kubernetes configuration. The client uses its own connections and ignores
// the configuration's QPS and Timeout, so that renewals never wait behind other requests. Open sends no requests.
// It returns [recipes.ErrInvalid] if the configuration or options are invalid.
func Open(config *rest.Config, opts *Options) (*recipes.LeaseClient, error) {
	if config == nil {
		return nil, &recipes.InvalidError{Field: "config", Problem: "is nil"}
	}
	api, err := kubeapi.New(config)
	if err != nil {
		return nil, err
	}
	return open(api, cmp.Or(opts, &Options{}))
}

func open(api *kubeapi.Client, o *Options) (*recipes.LeaseClient, error) {
	namespace := cmp.Or(o.Namespace, "default")
	if len(validation.IsDNS1123Label(namespace)) > 0 {
		return nil, &recipes.InvalidError{Field: "namespace", Problem: fmt.Sprintf(
			"%.80q must consist of at most 63 lowercase letters, digits and hyphens, and start and end with a letter or digit", namespace)}
	}
	return recipes.NewLeaseClient(newStore(api, namespace), &o.Lease)
}

// Dial connects to Kubernetes. The URL has the form "k8s://namespace?ttl=15s". Like kubectl, Dial locates the
// cluster through KUBECONFIG, ~/.kube/config or the pod's service account. The URL parameters are ttl, poll,
// kubeconfig (the path of a kubeconfig file) and context. Fields that are set in opts take precedence over the URL.
//
// For a kubeconfig with "auth-provider: oidc", the program must register the provider, as with any use of client-go:
//
//	import _ "k8s.io/client-go/plugin/pkg/client/auth/oidc"
//
// Dial returns [recipes.ErrInvalid] if the URL, kubeconfig or options are invalid, [recipes.ErrDenied] if access is
// denied, and [recipes.ErrUnavailable] if the backend is unreachable.
func Dial(ctx context.Context, rawURL string, opts *Options) (*recipes.LeaseClient, error) {
	o := *cmp.Or(opts, &Options{})
	config, err := resolveURL(rawURL, &o)
	if err != nil {
		return nil, err
	}
	_, client, err := connect(ctx, config, &o)
	return client, err
}

// resolveURL returns the configuration of the cluster that a URL selects, and fills in the unset fields of o.
func resolveURL(rawURL string, o *Options) (*rest.Config, error) {
	params, err := parseURL(rawURL, o)
	if err != nil {
		return nil, err
	}
	config, namespace, err := kubeapi.Load(params.Get("kubeconfig"), params.Get("context"))
	if err != nil {
		return nil, err
	}
	o.Namespace = cmp.Or(o.Namespace, namespace)
	return config, nil
}

// connect creates a client, and verifies that the server provides Leases. Closing the client disconnects the API client.
func connect(ctx context.Context, config *rest.Config, o *Options) (*kubeapi.Client, *recipes.LeaseClient, error) {
	api, err := kubeapi.New(config)
	if err != nil {
		return nil, nil, err
	}
	client, err := open(api, o)
	if err != nil {
		return nil, nil, err
	}
	discover := func(ctx context.Context) error {
		var found struct{ GroupVersion string } // API discovery needs no Role
		err := api.Do(ctx, http.MethodGet, "/apis/"+apiVersion, nil, &found)
		if err == nil && found.GroupVersion != apiVersion {
			return errors.New("the server does not provide the Kubernetes Lease API")
		}
		return err
	}
	err = client.Prepare(ctx, func(ctx context.Context) error { return api.Connect(ctx, o.Lease.Client.ConnectTimeout, discover) })
	if err != nil {
		return nil, nil, err
	}
	return api, client, nil
}

// parseURL parses a URL, fills in the unset fields of o, and returns the URL's parameters.
func parseURL(raw string, o *Options) (url.Values, error) {
	u, err := url.Parse(raw)
	switch {
	case err != nil:
		return nil, invalidURL("cannot be parsed")
	case u.Scheme != "k8s" || u.Opaque != "":
		return nil, invalidURL("must begin with k8s://")
	case u.User != nil || u.Port() != "" || strings.Trim(u.Path, "/") != "" || strings.Contains(raw, "#"):
		return nil, invalidURL("must have the form k8s://namespace: the server and credentials come from the kubeconfig or the pod's service account")
	}
	o.Namespace = cmp.Or(o.Namespace, strings.ToLower(u.Host))
	return backendurl.ParseLeaseParams(u.RawQuery, &o.Lease, "kubeconfig", "context")
}

func invalidURL(problem string) error { return &recipes.InvalidError{Field: "URL", Problem: problem} }
