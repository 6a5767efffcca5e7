package kubeapi

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptrace"
	"strings"
	"sync/atomic"

	"k8s.io/client-go/rest"

	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/internal/input/limitfile"
	"github.com/lockctl/lockctl/recipes"
)

// pluginName describes the plugin that provides a configuration's credentials. It returns "" if there is none.
func pluginName(config *rest.Config) string {
	switch {
	case config.ExecProvider != nil:
		return fmt.Sprintf("credential plugin %.200q", config.ExecProvider.Command)
	case config.AuthProvider != nil:
		return fmt.Sprintf("auth provider %.80q", config.AuthProvider.Name)
	}
	return ""
}

// checkAuthProvider returns an error with a remedy if the configuration's auth provider cannot be used.
//
// This package does not register the OIDC provider. client-go's registry is global and exits the process if a name is
// registered twice, so the choice belongs to the program.
func checkAuthProvider(config *rest.Config) error {
	if config.AuthProvider == nil {
		return nil
	}
	_, err := rest.GetAuthProvider(config.Host, config.AuthProvider, config.AuthConfigPersister)
	if err == nil {
		return nil
	}
	remedy := "replace auth-provider with an exec plugin, such as gke-gcloud-auth-plugin or kubelogin"
	if config.AuthProvider.Name == "oidc" {
		remedy = `it requires idp-issuer-url and client-id, and a Go program must import _ "k8s.io/client-go/plugin/pkg/client/auth/oidc"`
	}
	problem, _, _ := strings.Cut(err.Error(), "\n")
	return &recipes.InvalidError{Field: "Kubernetes " + pluginName(config), Problem: fmt.Sprintf("cannot be used (%s): %s", printable(problem), remedy)}
}

// setToken authenticates a request with the current contents of the token file. client-go caches the file for a minute
// even after a 401, which is longer than most TTLs. If the file is unusable, the cached token applies.
func (c *Client) setToken(request *http.Request) {
	if c.tokenFile == "" {
		return
	}
	data, err := limitfile.Read(c.tokenFile, limitfile.Secret)
	if token := strings.TrimSpace(string(data)); err == nil && token != "" {
		request.Header.Set("Authorization", "Bearer "+token)
	}
}

// sendWithPlugin is like send, but attributes failures to the credential plugin. It returns as soon as the request's
// context is canceled, although client-go ignores the context while it runs a plugin.
func (c *Client) sendWithPlugin(request *http.Request) (*http.Response, error) {
	type outcome struct {
		response *http.Response
		err      error
	}
	var sending atomic.Bool // the plugin has provided credentials
	ctx := httptrace.WithClientTrace(request.Context(), &httptrace.ClientTrace{GetConn: func(string) { sending.Store(true) }})
	done := make(chan outcome, 1)
	go func() { // exits after cancellation, as soon as the plugin has finished
		response, err := c.send(request.WithContext(ctx)) //nolint:bodyclose // the caller closes it
		done <- outcome{response, err}
	}()
	select {
	case o := <-done:
		if o.err != nil && !sending.Load() && !errors.Is(o.err, ctx.Err()) {
			return nil, &reach.Error{Text: "the " + c.plugin + " failed: " + o.err.Error(), Kind: errNoCredentials, Cause: o.err}
		}
		return o.response, o.err
	case <-ctx.Done(): // cancellation also releases a late response
		if !sending.Load() {
			return nil, interrupted("waiting for the "+c.plugin, ctx.Err())
		}
		return nil, ctx.Err()
	}
}
