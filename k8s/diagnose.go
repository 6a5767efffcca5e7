package k8s

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net/http"

	"k8s.io/client-go/rest"

	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/connect/kubeapi"
	"github.com/lockctl/lockctl/internal/permission"
)

// Diagnose implements "lockctl doctor", and is not intended for other programs. It changes no object.
func Diagnose(ctx context.Context, rawURL string, r *checkup.Report) error {
	var o Options
	config, err := resolveURL(rawURL, &o)
	if err != nil {
		return err
	}
	r.Start("kubernetes", o.Lease.TTL)
	server, _, err := rest.DefaultServerUrlFor(config)
	if err != nil {
		return invalidURL("selects a cluster whose server address is invalid")
	}
	return r.Each(ctx, []string{server.Host}, func(ctx context.Context, m *checkup.Member) error {
		config.Wrap(m.WatchHTTP)
		observeClientCertificate(m, config)
		api, client, err := connect(ctx, config, &o)
		if err != nil {
			return err
		}
		defer func() { _ = client.Close() }() // it holds nothing
		var version struct{ GitVersion string }
		if err := api.Do(ctx, http.MethodGet, "/version", nil, &version); err != nil {
			m.Unknown(checkup.Version, err, "")
		} else {
			m.CheckVersion(checkup.Version, "Kubernetes", version.GitVersion)
		}
		checkAccess(ctx, r, api, cmp.Or(o.Namespace, "default"))
		return nil
	})
}

// observeClientCertificate records the certificate in a kubeconfig. If it cannot be loaded, connecting reports that.
func observeClientCertificate(m *checkup.Member, config *rest.Config) {
	files := rest.CopyConfig(config)
	if rest.LoadTLSFiles(files) != nil {
		return
	}
	if pair, err := tls.X509KeyPair(files.CertData, files.KeyData); err == nil {
		m.ObserveClient(pair)
	}
}

type jsonObject = map[string]any

// checkAccess asks the API server which verbs the user has. The server does not store these reviews.
func checkAccess(ctx context.Context, r *checkup.Report, api *kubeapi.Client, namespace string) {
	name := LeaseName(r.Lock)
	may := func(verb string) (bool, error) {
		attributes := jsonObject{"namespace": namespace, "group": "coordination.k8s.io", "resource": "leases", "verb": verb}
		if verb != "create" && verb != "list" { // these requests name no object
			attributes["name"] = name
		}
		var review struct{ Status struct{ Allowed bool } }
		request := jsonObject{"spec": jsonObject{"resourceAttributes": attributes}}
		err := api.Do(ctx, http.MethodPost, "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews", request, &review)
		return review.Status.Allowed, err
	}
	r.CheckPermissions(permission.Kubernetes(), false, func(p permission.Permission) (string, error) {
		allowed, err := may(p.Action)
		if !allowed && p.Action == "create" { // an administrator may have created the Lease
			allowed = api.Do(ctx, http.MethodGet, "/apis/"+apiVersion+"/namespaces/"+namespace+"/leases/"+name, nil, nil) == nil
		}
		if allowed || err != nil {
			return "", err
		}
		return p.Action + " on leases", nil
	})
	if allowed, _ := may("create"); allowed { // a failure has a finding
		checkNamespace(ctx, r, api, namespace)
	}
}

// checkNamespace creates a Lease as a dry run, because a user of Leases may usually not read the namespace.
func checkNamespace(ctx context.Context, r *checkup.Report, api *kubeapi.Client, namespace string) {
	lease := jsonObject{"apiVersion": apiVersion, "kind": "Lease", "metadata": jsonObject{"name": LeaseName(r.Lock)}}
	switch err := api.Do(ctx, http.MethodPost, "/apis/"+apiVersion+"/namespaces/"+namespace+"/leases?dryRun=All", lease, nil); {
	case err == nil, errors.Is(err, kubeapi.ErrConflict):
		r.OK(checkup.Namespace, "the namespace %s accepts Leases", namespace)
	case errors.Is(err, kubeapi.ErrNotFound):
		r.Add(checkup.Namespace, checkup.Critical, "create the namespace, or correct the URL", "the namespace %s does not exist", namespace)
	case checkup.IsDenied(err):
		r.Add(checkup.Namespace, checkup.Critical, "change the quota or admission policy that the message names",
			"the namespace %s refuses new Leases: %v", namespace, err)
	default:
		r.Unknown(checkup.Namespace, err, "")
	}
}
