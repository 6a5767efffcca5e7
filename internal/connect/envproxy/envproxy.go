// Package envproxy explains connection failures that a proxy variable in the environment may have caused. The libraries
// for gRPC, AWS, Kubernetes and HTTP all honor these variables, but their errors rarely mention the proxy.
package envproxy

import (
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strings"
)

// Hint names the variable that sends requests for target through a proxy, and how to bypass the proxy. It returns "" if
// target is nil or is reached directly. The text contains only the hosts of both URLs, which can have secrets elsewhere.
func Hint(target *url.URL) string {
	if target == nil {
		return ""
	}
	proxy, err := http.ProxyFromEnvironment(&http.Request{URL: target})
	if proxy == nil || err != nil {
		return ""
	}
	variable := variableName(strings.ToUpper(target.Scheme) + "_PROXY")
	// An unescaped "/", "?" or "#" in the proxy's password makes the user name and password parse as the host.
	through := "a proxy"
	if proxy.User != nil && strings.Count(os.Getenv(variable), "@") == 1 || !strings.Contains(os.Getenv(variable), "@") {
		through = "the proxy at " + proxy.Host
	}
	return fmt.Sprintf("%s sends the connection through %s: to connect directly, add %s to %s",
		variable, through, target.Hostname(), variableName("NO_PROXY"))
}

// Explain appends the Hint for target to the message of err, which may be nil.
func Explain(err error, target *url.URL) error {
	if err == nil {
		return nil
	}
	if hint := Hint(target); hint != "" {
		return fmt.Errorf("%w; %s", err, hint)
	}
	return err
}

// variableName returns the spelling of a variable that takes effect: uppercase, unless only the lowercase one is set.
func variableName(upper string) string {
	if lower := strings.ToLower(upper); os.Getenv(upper) == "" && os.Getenv(lower) != "" {
		return lower
	}
	return upper
}
