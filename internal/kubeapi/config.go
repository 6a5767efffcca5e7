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

	"github.com/lockctl/lockctl/internal/oneline"
	"github.com/lockctl/lockctl/recipes"
)

// Load finds a cluster and its default namespace as kubectl does: in the file, else in those of
// KUBECONFIG, else in ~/.kube/config, else by the pod's service account. An empty context is the
// current one. It returns ErrInvalid.
func Load(file, context string) (config *rest.Config, namespace string, err error) {
	rules := clientcmd.NewDefaultClientConfigLoadingRules()
	rules.ExplicitPath, rules.MigrationRules, rules.WarnIfAllMissing = file, nil, false
	overrides := &clientcmd.ConfigOverrides{CurrentContext: context}
	loader := clientcmd.NewNonInteractiveDeferredLoadingClientConfig(rules, overrides)
	if file != "" { // if it is empty, the pod's own cluster must not stand in: others would hold the lock elsewhere
		loaded, err := rules.Load()
		if err != nil {
			return nil, "", unusable(err)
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
		return nil, "", unusable(err)
	}
	return config, namespace, nil
}

// Own finds the cluster and the namespace of the pod that this process runs in, whatever cluster a
// kubeconfig names. Without a service account it is Load.
func Own() (config *rest.Config, namespace string, err error) {
	if config, err = rest.InClusterConfig(); err != nil {
		return Load("", "")
	}
	name, err := os.ReadFile("/var/run/secrets/kubernetes.io/serviceaccount/namespace")
	if err != nil {
		return nil, "", unusable(err)
	}
	return config, strings.TrimSpace(string(name)), nil
}

func unusable(err error) error {
	return &recipes.InvalidError{Field: "Kubernetes configuration", Problem: "cannot be used: " + oneline.Text(err.Error())}
}

// Silence keeps client-go from writing to standard error, in the whole process: for commands, which
// tell errors themselves.
var Silence = sync.OnceFunc(func() { klog.SetLogger(logr.Discard()) })
