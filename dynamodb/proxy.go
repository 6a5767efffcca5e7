package dynamodb

import (
	"errors"
	"net/http"
	"net/url"
	"sync/atomic"

	"github.com/lockctl/lockctl/internal/connect/envproxy"
	"github.com/lockctl/lockctl/recipes"
)

// trackEndpoint makes transport remember the URL of its last request, which the SDK derives from many settings. The
// returned function adds a note to a connection error if the environment sent that request through a proxy.
func trackEndpoint(transport *http.Transport) (explain func(error) error) {
	var last atomic.Pointer[url.URL]
	transport.Proxy = func(r *http.Request) (*url.URL, error) {
		last.Store(r.URL)
		return http.ProxyFromEnvironment(r)
	}
	return func(err error) error {
		if !errors.Is(err, recipes.ErrUnavailable) {
			return err
		}
		return envproxy.Explain(err, last.Load())
	}
}
