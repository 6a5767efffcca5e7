package kubeapi

import (
	"cmp"
	"strings"
	"sync"

	"github.com/go-logr/logr"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/klog/v2"

	"github.com/lockctl/lockctl/internal/input/limitfile"
	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/recipes"
)

// Load returns a cluster's configuration and default namespace. Like kubectl, it uses the first of these sources:
// file, KUBECONFIG, ~/.kube/config, and the pod's service account. An empty context selects the current context.
// Errors match recipes.ErrInvalid.
func Load(file, context string) (config *rest.Config, namespace string, err error) {
	guarded, done, err := limitfile.Guard(file, limitfile.Config)
	if err != nil {
		return nil, "", configError(err)
	}
	defer done()
	rules := clientcmd.NewDefaultClientConfigLoadingRules()
	rules.ExplicitPath, rules.MigrationRules, rules.WarnIfAllMissing = guarded, nil, false
	if err := checkSizes(rules.GetLoadingPrecedence()...); err != nil {
		return nil, "", err
	}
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
	if err := checkCredentialSizes(loader, context); err != nil {
		return nil, "", err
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

// checkCredentialSizes applies checkSizes to the files that a context refers to.
func checkCredentialSizes(loader clientcmd.ClientConfig, context string) error {
	raw, err := loader.RawConfig()
	if err != nil {
		return configError(err)
	}
	var files []string
	if selected := raw.Contexts[cmp.Or(context, raw.CurrentContext)]; selected != nil {
		if cluster := raw.Clusters[selected.Cluster]; cluster != nil {
			files = append(files, cluster.CertificateAuthority)
		}
		if user := raw.AuthInfos[selected.AuthInfo]; user != nil {
			files = append(files, user.ClientCertificate, user.ClientKey, user.TokenFile)
		}
	}
	return checkSizes(files...)
}

// checkSizes refuses files that are too large, because client-go reads them without a limit.
func checkSizes(files ...string) error {
	for _, file := range files {
		if err := limitfile.Check(file, limitfile.Config); err != nil {
			return configError(err)
		}
	}
	return nil
}

// LoadInCluster returns the configuration and namespace of the pod that this process runs in, regardless of any
// kubeconfig. It falls back to Load if there is no service account.
func LoadInCluster() (config *rest.Config, namespace string, err error) {
	if config, err = rest.InClusterConfig(); err != nil {
		return Load("", "")
	}
	name, err := limitfile.Read("/var/run/secrets/kubernetes.io/serviceaccount/namespace", limitfile.Config)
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
