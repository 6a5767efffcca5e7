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
	"strconv"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/cli/cmdutil"
	"github.com/lockctl/lockctl/internal/oneline"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/record"
)

const (
	// responseTimeout limits the wait for the response headers. Queries of a large history can be slow.
	responseTimeout = time.Minute
	// pageSize is the number of rows to request at a time.
	pageSize = 1000
	// maxErrorLength is the number of bytes to read from an error response.
	maxErrorLength = 500
)

// A consoleClient is a client of a running console's JSON API. It implements record.Source.
type consoleClient struct {
	base       *url.URL
	displayURL string // base without credentials
	token      string // "" for none
	client     *http.Client
}

// consoleTokenVariable is the environment variable that holds the console's API token.
const consoleTokenVariable = "LOCKCTL_CONSOLE_TOKEN"

// newConsoleClient returns a client for the console at address. It authenticates with the API token in LOCKCTL_CONSOLE_TOKEN.
func newConsoleClient(env *cmdutil.Env, address string) (*consoleClient, error) {
	base, err := url.Parse(address)
	if err != nil || base.Host == "" || base.RawQuery != "" || base.Fragment != "" {
		return nil, cmdutil.UsageErrorf("invalid console URL: expected an address such as http://host:8700")
	}
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.ResponseHeaderTimeout = responseTimeout
	shown := *base
	shown.User = nil
	return &consoleClient{base, shown.String(), env.Getenv(consoleTokenVariable), &http.Client{Transport: transport}}, nil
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
			if remaining -= len(*list); page.Next == "" {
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
	if c.token != "" {
		request.Header.Set("Authorization", "Bearer "+c.token)
	}
	response, err := c.client.Do(request)
	if err != nil {
		if cause := (*url.Error)(nil); errors.As(err, &cause) { // url.Error would repeat the full URL
			err = cause.Err
		}
		return cmdutil.Errorf(cmdutil.ExitUnavailable, "query the console at %s: %w", c.displayURL, err)
	}
	defer func() { _ = response.Body.Close() }() // nothing more is needed from the body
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

func (c *consoleClient) notConsoleError() error {
	return cmdutil.UsageErrorf("%s is not a lockctl console, or its version is too old; expected an address such as http://host:8700", c.displayURL)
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
		return cmdutil.UsageErrorf("the console at %s does not record history; start it with --record", c.displayURL)
	}
	if response.StatusCode == http.StatusUnauthorized {
		if c.token == "" {
			problem += " (set " + consoleTokenVariable + " to an API token of this console)"
		} else {
			problem += " (the API token is from " + consoleTokenVariable + ")"
		}
	}
	code := cmdutil.ExitUnavailable
	switch response.StatusCode {
	case http.StatusUnauthorized, http.StatusForbidden:
		code = cmdutil.ExitDenied
	case http.StatusBadRequest, http.StatusNotFound, http.StatusMisdirectedRequest:
		code = cmdutil.ExitUsage
	}
	return cmdutil.Errorf(code, "%s: %s", c.displayURL, problem)
}
