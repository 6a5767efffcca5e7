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

	"github.com/lockctl/lockctl/internal/backendurl"
	"github.com/lockctl/lockctl/internal/kubeapi"
	"github.com/lockctl/lockctl/internal/oneline"
	"github.com/lockctl/lockctl/recipes"
)

// Options adjust a client. A nil *Options means all defaults.
type Options struct {
	// Namespace has the Leases. Open defaults to "default"; Dial to that of the URL, else to that of
	// the kubeconfig's context or of the pod.
	Namespace string
	// Lease has the options that all clients of leases share.
	Lease recipes.LeaseOptions
}

// Open makes a client from a configuration that you have. It has connections of its own, to which
// the configuration's QPS and Timeout don't apply, so that renewals never wait behind other
// requests. It sends nothing. It returns ErrInvalid for a configuration or options that can't be used.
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

// Dial connects to Kubernetes by a URL, "k8s://namespace?ttl=15s". The cluster is found as kubectl
// finds it: by KUBECONFIG, ~/.kube/config or the pod's service account. Parameters are ttl, poll,
// kubeconfig, a file to use instead, and context. Options count where they say otherwise than the URL.
//
// It returns ErrInvalid for a URL, kubeconfig or options that can't be used, ErrDenied or ErrUnavailable.
func Dial(ctx context.Context, rawURL string, opts *Options) (*recipes.LeaseClient, error) {
	o := *cmp.Or(opts, &Options{})
	params, err := readURL(rawURL, &o)
	if err != nil {
		return nil, err
	}
	config, namespace, err := kubeapi.Load(params.Get("kubeconfig"), params.Get("context"))
	if err != nil {
		return nil, err
	}
	o.Namespace = cmp.Or(o.Namespace, namespace)
	api, err := kubeapi.New(config)
	if err != nil {
		return nil, err
	}
	client, err := open(api, &o)
	if err != nil {
		return nil, err
	}
	err = api.Service().Connect(ctx, o.Lease.Client.ConnectTimeout, func(ctx context.Context) error {
		var found struct{ GroupVersion string } // which every user may ask for, whatever the Role
		err := api.Do(ctx, http.MethodGet, "/apis/"+apiVersion, nil, &found)
		if err == nil && found.GroupVersion != apiVersion {
			return errors.New("the server does not provide the Kubernetes Lease API")
		}
		return err
	})
	if err != nil {
		return nil, oneline.Join(err, client.Close())
	}
	return client, nil
}

// readURL reads a URL into the options, where those don't say otherwise, and returns its parameters.
func readURL(raw string, o *Options) (url.Values, error) {
	u, err := url.Parse(raw)
	switch {
	case err != nil:
		return nil, invalid("cannot be parsed")
	case u.Scheme != "k8s" || u.Opaque != "":
		return nil, invalid("must begin with k8s://")
	case u.User != nil || u.Port() != "" || strings.Trim(u.Path, "/") != "" || strings.Contains(raw, "#"):
		return nil, invalid("must have the form k8s://namespace: the server and credentials come from the kubeconfig or the pod's service account")
	}
	o.Namespace = cmp.Or(o.Namespace, strings.ToLower(u.Host))
	return backendurl.LeaseParams(u.RawQuery, &o.Lease, "kubeconfig", "context")
}

func invalid(problem string) error { return &recipes.InvalidError{Field: "URL", Problem: problem} }
