package kubeapi

import (
	"cmp"
	"os"
	"strings"
	"sync"

	"github.com/go-logr/logr"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/klog/v2"

	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/recipes"
)

// Load returns a cluster's configuration and default namespace. Like kubectl, it uses the first of these sources:
// file, KUBECONFIG, ~/.kube/config, and the pod's service account. An empty context selects the current context.
// Errors match recipes.ErrInvalid.
func Load(file, context string) (config *rest.Config, namespace string, err error) {
	rules := clientcmd.NewDefaultClientConfigLoadingRules()
	rules.ExplicitPath, rules.MigrationRules, rules.WarnIfAllMissing = file, nil, false
	overrides := &clientcmd.ConfigOverrides{CurrentContext: context}
	loader := clientcmd.NewNonInteractiveDeferredLoadingClientConfig(rules, overrides)
	// An empty file must not fall back to the pod's own cluster, because other processes would lock in a different one.
	if file != "" {
		loaded, err := rules.Load()
		if err != nil {
			return nil, "", configError(err)
		}
		loader = clientcmd.NewNonInteractiveClientConfig(*loaded, context, overrides, rules)
	}
	if config, err = loader.ClientConfig(); err == nil {
		namespace, _, err = loader.Namespace()
	}
	if clientcmd.IsEmptyConfig(err) {
		return nil, "", &recipes.InvalidError{Field: cmp.Or(file, "kubeconfig"), Problem: "does not specify a cluster: " +
			"set KUBECONFIG, add kubeconfig= and context= to the URL, or run in a pod with a service account"}
	}
	if err != nil {
		return nil, "", configError(err)
	}
	return config, namespace, nil
}

// LoadInCluster returns the configuration and namespace of the pod that this process runs in, regardless of any
// kubeconfig. It falls back to Load if there is no service account.
func LoadInCluster() (config *rest.Config, namespace string, err error) {
	if config, err = rest.InClusterConfig(); err != nil {
		return Load("", "")
	}
	name, err := os.ReadFile("/var/run/secrets/kubernetes.io/serviceaccount/namespace")
	if err != nil {
		return nil, "", configError(err)
	}
	return config, strings.TrimSpace(string(name)), nil
}

func configError(err error) error {
	return &recipes.InvalidError{Field: "Kubernetes configuration", Problem: "cannot be used: " + printable(oneline.Text(err.Error()))}
}

// DisableLogging disables client-go's logging to standard error for the whole process. It is for commands, which
// report errors themselves.
var DisableLogging = sync.OnceFunc(func() { klog.SetLogger(logr.Discard()) })
