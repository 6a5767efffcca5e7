package history

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"iter"
	"net/http"
	"net/url"
	"path"
	"strconv"
	"strings"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/console"
	"github.com/lockctl/lockctl/internal/connect/envproxy"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/text/lazyregexp"
	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/record"
)

const (
	// responseTimeout limits the wait for the response headers. Queries of a large history can be slow.
	responseTimeout = time.Minute
	// pageSize is the number of rows to request at a time.
	pageSize = 1000
	// maxErrorLength is the number of bytes to read from an error response.
	maxErrorLength = 1500
	// maxPageLength is the number of bytes of an HTML page that are searched for a sign-in form.
	maxPageLength = 256 << 10
	// maxRedirects is the number of requests after which redirects count as a loop.
	maxRedirects = 10
)

// A consoleClient is a client of a running console's JSON API. It implements record.Source.
type consoleClient struct {
	base       *url.URL
	displayURL string // base without credentials
	token      string // "" for none
	tokenFrom  string // the variable or file that has the token
	client     *http.Client

	backendURLs string // the value of console.BackendURLHeader, or ""
}

// consoleTokenVariable is the environment variable that holds the console's API token.
const consoleTokenVariable = "LOCKCTL_CONSOLE_TOKEN"

// newConsoleClient returns a client for the console at address. It authenticates with the API token in
// LOCKCTL_CONSOLE_TOKEN, or else with that of the context.
func newConsoleClient(env *cmdutil.Env, address string) (*consoleClient, error) {
	base, err := url.Parse(address)
	if err != nil || base.Host == "" || base.RawQuery != "" || base.Fragment != "" {
		return nil, cmdutil.UsageErrorf("invalid console URL: expected an address such as http://host:8700")
	}
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.ResponseHeaderTimeout = responseTimeout
	shown := *base
	shown.User = nil
	c := &consoleClient{base: base, displayURL: shown.String()}
	c.token, c.tokenFrom, err = consoleToken(env, address)
	if err != nil {
		return nil, err
	}
	c.client = &http.Client{Transport: transport, CheckRedirect: c.checkRedirect}
	return c, nil
}

// checkRedirect follows a redirect only to the same endpoint, as when the console has moved. With credentials, it must
// also stay on the same server or upgrade to HTTPS: net/http would send them to other ports and subdomains too.
func (c *consoleClient) checkRedirect(next *http.Request, via []*http.Request) error {
	from, to := via[len(via)-1].URL, next.URL
	sameServer := from.Scheme == to.Scheme && strings.EqualFold(from.Host, to.Host)
	upgrade := from.Scheme == "http" && to.Scheme == "https" && strings.EqualFold(from.Hostname(), to.Hostname())
	anonymous := c.token == "" && c.base.User == nil
	if _, ok := consoleAddress(to, from); ok && len(via) < maxRedirects && (anonymous || sameServer || upgrade) {
		return nil
	}
	return http.ErrUseLastResponse
}

// consoleAddress returns the address of the console that a redirect leads to. It returns false if the target is not the
// API endpoint that was requested.
func consoleAddress(target, requested *url.URL) (string, bool) {
	return strings.CutSuffix(displayTarget(target), "/api/"+path.Base(requested.Path))
}

// displayTarget returns a redirect's target without its credentials and its query, which can contain secrets.
func displayTarget(u *url.URL) string {
	return (&url.URL{Scheme: u.Scheme, Host: u.Host, Path: u.Path}).String()
}

// Close closes the client's idle connections.
func (c *consoleClient) Close() error {
	c.client.CloseIdleConnections()
	return nil
}

// Holds implements record.Source.
func (c *consoleClient) Holds(ctx context.Context, q record.Query) iter.Seq2[record.Hold, error] {
	return readPages(ctx, c, q, "false", func(page statejson.History) *[]statejson.Hold { return page.Holds }, statejson.Hold.Record)
}

// Acts implements record.Source.
func (c *consoleClient) Acts(ctx context.Context, q record.Query) iter.Seq2[record.Act, error] {
	return readPages(ctx, c, q, "true", func(page statejson.History) *[]statejson.Act { return page.Acts }, statejson.Act.Record)
}

// Stats implements record.Source.
func (c *consoleClient) Stats(ctx context.Context, q record.Query) (record.Stats, error) {
	var s statejson.Stats
	err := c.get(ctx, "stats", queryValues(q), &s)
	if err == nil && s.Hours == nil {
		err = c.notConsoleError()
	}
	return s.Record(), err
}

// readPages yields the holds or audit entries that q selects, fetching pages as needed.
func readPages[J, T any](
	ctx context.Context, c *consoleClient, q record.Query, acts string, itemsOf func(statejson.History) *[]J, convert func(J) T,
) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		values := queryValues(q)
		values.Set("acts", acts)
		for remaining := cmp.Or(q.Limit, pageSize); remaining != 0; {
			limit := pageSize
			if remaining > 0 {
				limit = min(remaining, pageSize)
			}
			values.Set("limit", strconv.Itoa(limit))
			var page statejson.History
			err := c.get(ctx, "history", values, &page)
			list := itemsOf(page)
			if err == nil && list == nil {
				err = c.notConsoleError()
			}
			if err != nil {
				yield(*new(T), err)
				return
			}
			for _, item := range *list {
				if !yield(convert(item), nil) {
					return
				}
			}
			remaining -= len(*list)
			if page.Next == "" {
				return
			}
			values.Set("cursor", page.Next)
		}
	}
}

func queryValues(q record.Query) url.Values {
	values := url.Values{}
	for name, text := range map[string]string{"name": q.Name, "prefix": q.Prefix, "backend": q.Backend, "user": q.User} {
		if text != "" {
			values.Set(name, text)
		}
	}
	for _, kind := range q.Kinds {
		values.Add("kind", string(kind))
	}
	for _, action := range q.Actions {
		values.Add("action", string(action))
	}
	for name, t := range map[string]time.Time{"since": q.Since, "until": q.Until} {
		if !t.IsZero() {
			values.Set(name, t.UTC().Format(time.RFC3339Nano))
		}
	}
	return values
}

// get queries an API endpoint, and decodes the JSON response into result.
func (c *consoleClient) get(ctx context.Context, endpoint string, values url.Values, result any) error {
	address := c.base.JoinPath("api", endpoint)
	address.RawQuery = values.Encode()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address.String(), nil)
	if err != nil {
		return err
	}
	if c.backendURLs != "" {
		request.Header.Set(console.BackendURLHeader, c.backendURLs)
	}
	if c.token != "" {
		request.Header.Set("Authorization", "Bearer "+c.token)
	}
	response, err := c.client.Do(request)
	if err != nil {
		if cause := (*url.Error)(nil); errors.As(err, &cause) { // url.Error would repeat the full URL
			err = cause.Err
		}
		return cmdutil.Errorf(cmdutil.ExitUnavailable, "query the console at %s: %w", c.displayURL, envproxy.Explain(err, c.base))
	}
	defer func() { _ = response.Body.Close() }() // nothing more is needed from the body
	if err := c.proxyError(response); err != nil {
		return envproxy.Explain(err, c.base)
	}
	if response.StatusCode != http.StatusOK {
		return c.statusError(response)
	}
	if !strings.HasPrefix(response.Header.Get("Content-Type"), "application/json") {
		return c.notConsoleError()
	}
	if err := json.NewDecoder(response.Body).Decode(result); err != nil {
		return cmdutil.Errorf(cmdutil.ExitUnavailable, "read the response from %s: %w", c.displayURL, err)
	}
	return nil
}

// signInPage matches the text of a typical sign-in page.
var signInPage = lazyregexp.New(`(?i)\b(sign|log)[ _-]?(in|on)\b|type=["']?password`)

// proxyError returns an error if a response is a redirect, or a proxy's request to sign in. The console sends neither:
// it explains its own errors in plain text, and asks only for bearer tokens.
func (c *consoleClient) proxyError(response *http.Response) error {
	const remedy = "configure the proxy to pass /api/ to the console, which checks the API token in " + consoleTokenVariable +
		", or use the console's direct address"
	if target, err := response.Location(); err == nil && response.StatusCode/100 == 3 {
		address, moved := consoleAddress(target, response.Request.URL)
		switch shown := human.Escape(address, 200); {
		case !moved:
			return cmdutil.Errorf(cmdutil.ExitDenied, "%s redirects to %s, which is probably a login page; %s", c.displayURL, shown, remedy)
		case c.checkRedirect(&http.Request{URL: target}, []*http.Request{response.Request}) == nil:
			return cmdutil.Errorf(cmdutil.ExitUnavailable, "%s redirects in a loop; check the proxy in front of the console", c.displayURL)
		default:
			return cmdutil.UsageErrorf("%s redirects to %s, but lockctl does not send credentials to another server; "+
				"if the console has moved, use its new address", c.displayURL, shown)
		}
	}
	contentType, signIn := response.Header.Get("Content-Type"), false
	switch response.StatusCode {
	case http.StatusUnauthorized, http.StatusForbidden:
		challenge := strings.ToLower(response.Header.Get("WWW-Authenticate"))
		if strings.HasPrefix(challenge, "basic") && c.base.User != nil {
			return c.passwordError()
		}
		signIn = !strings.HasPrefix(contentType, "text/plain") || challenge != "" && !strings.HasPrefix(challenge, "bearer")
	case http.StatusOK:
		if strings.HasPrefix(contentType, "text/html") {
			page, _ := io.ReadAll(io.LimitReader(response.Body, maxPageLength)) // after an error, search the partial page
			signIn = signInPage().Match(page)
		}
	}
	if !signIn {
		return nil
	}
	return cmdutil.Errorf(cmdutil.ExitDenied, "%s: a proxy in front of the console responded with a sign-in page or denied the request (status %d); %s",
		c.displayURL, response.StatusCode, remedy)
}

// passwordError explains why a proxy asks for basic authentication although the URL contains credentials.
func (c *consoleClient) passwordError() error {
	problem := "rejected the user name or password in the URL"
	if c.token != "" {
		problem = "requires a password, but the API token replaces the one in the URL; unset " + consoleTokenVariable +
			", or use the console's direct address"
	}
	return cmdutil.Errorf(cmdutil.ExitDenied, "%s: a proxy in front of the console %s", c.displayURL, problem)
}

func (c *consoleClient) notConsoleError() error {
	err := cmdutil.UsageErrorf("%s is not a lockctl console, or its version is too old; expected an address such as http://host:8700", c.displayURL)
	return envproxy.Explain(err, c.base)
}

// statusError returns the error for a response whose status is not 200 OK.
func (c *consoleClient) statusError(response *http.Response) error {
	problem := response.Status
	switch plain := strings.HasPrefix(response.Header.Get("Content-Type"), "text/plain"); {
	case !plain && response.StatusCode == http.StatusNotFound: // a console would explain the error in plain text
		return c.notConsoleError()
	case plain:
		line, _ := bufio.NewReader(io.LimitReader(response.Body, maxErrorLength)).ReadString('\n') // after an error, use the partial line
		problem = cmp.Or(strings.TrimSpace(oneline.Text(line)), problem)
	}
	if response.StatusCode == http.StatusNotFound && strings.HasPrefix(problem, "This console does not record history") {
		return cmdutil.UsageErrorf("the console at %s %w; start it with --record", c.displayURL, errNotRecording)
	}
	if response.StatusCode == http.StatusUnauthorized {
		if c.token == "" {
			problem += " (set " + consoleTokenVariable + " to an API token of this console)"
		} else {
			problem += " (the API token is from " + c.tokenFrom + ")"
		}
	}
	code := cmdutil.ExitUnavailable
	switch response.StatusCode {
	case http.StatusUnauthorized, http.StatusForbidden:
		code = cmdutil.ExitDenied
	case http.StatusBadRequest, http.StatusNotFound, http.StatusMisdirectedRequest:
		code = cmdutil.ExitUsage
	}
	err := cmdutil.Errorf(code, "%s: %s", c.displayURL, problem)
	if code == cmdutil.ExitUnavailable { // a forward proxy responds with 407 or 5xx
		return envproxy.Explain(err, c.base)
	}
	return err
}
