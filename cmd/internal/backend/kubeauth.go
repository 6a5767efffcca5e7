package backend

// kubectl supports kubeconfig files with "auth-provider: oidc". Package k8s leaves this global registration to the program.
import _ "k8s.io/client-go/plugin/pkg/client/auth/oidc" // registers the provider with client-go
