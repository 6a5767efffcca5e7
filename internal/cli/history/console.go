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
	// recordTimeout is how long a console may take to begin an answer: a record can be large.
	responseTimeout = time.Minute
	// recordPage is how many holds a console is asked for at a time.
	pageSize = 1000
	// maxProblem is how much is read of a line that says what is wrong, in bytes.
	maxProblem = 500
)

// A consoleClient is a client of a running console's JSON API. It implements record.Source.
type consoleClient struct {
	base   *url.URL
	shown  string // its address without what is secret in it
	token  string // "" for none
	client *http.Client
}

// consoleTokenVariable has the token by which a console knows who asks it.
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
func (r *consoleClient) Close() error {
	r.client.CloseIdleConnections()
	return nil
}

// Holds implements record.Source.
func (r *consoleClient) Holds(ctx context.Context, q record.Query) iter.Seq2[record.Hold, error] {
	return readPages(ctx, r, q, "false", func(page statejson.History) *[]statejson.Hold { return page.Holds }, statejson.Hold.Record)
}

// Acts implements record.Source.
func (r *consoleClient) Acts(ctx context.Context, q record.Query) iter.Seq2[record.Act, error] {
	return readPages(ctx, r, q, "true", func(page statejson.History) *[]statejson.Act { return page.Acts }, statejson.Act.Record)
}

// Stats implements record.Source.
func (r *consoleClient) Stats(ctx context.Context, q record.Query) (record.Stats, error) {
	var s statejson.Stats
	err := r.get(ctx, "stats", queryValues(q), &s)
	if err == nil && s.Hours == nil {
		err = r.noConsole()
	}
	return s.Record(), err
}

// readPages reads one page after the other.
func readPages[J, T any](
	ctx context.Context, r *consoleClient, q record.Query, acts string, of func(statejson.History) *[]J, read func(J) T,
) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		values := queryValues(q)
		values.Set("acts", acts)
		for left := cmp.Or(q.Limit, pageSize); left != 0; {
			limit := pageSize
			if left > 0 {
				limit = min(left, pageSize)
			}
			values.Set("limit", strconv.Itoa(limit))
			var page statejson.History
			err := r.get(ctx, "history", values, &page)
			list := of(page)
			if err == nil && list == nil {
				err = r.noConsole()
			}
			if err != nil {
				yield(*new(T), err)
				return
			}
			for _, one := range *list {
				if !yield(read(one), nil) {
					return
				}
			}
			if left -= len(*list); page.Next == "" {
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

// get asks the console something, and reads its answer into a value.
func (r *consoleClient) get(ctx context.Context, what string, values url.Values, into any) error {
	address := r.base.JoinPath("api", what)
	address.RawQuery = values.Encode()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address.String(), nil)
	if err != nil {
		return err
	}
	if r.token != "" {
		request.Header.Set("Authorization", "Bearer "+r.token)
	}
	response, err := r.client.Do(request)
	if err != nil {
		if cause := (*url.Error)(nil); errors.As(err, &cause) { // which has the whole address
			err = cause.Err
		}
		return cmdutil.Errorf(cmdutil.ExitUnavailable, "query the console at %s: %w", r.shown, err)
	}
	defer func() { _ = response.Body.Close() }() // all of it was read, or nobody needs the rest
	if response.StatusCode != http.StatusOK {
		return r.refused(response)
	}
	if !strings.HasPrefix(response.Header.Get("Content-Type"), "application/json") {
		return r.noConsole()
	}
	if err := json.NewDecoder(response.Body).Decode(into); err != nil {
		return cmdutil.Errorf(cmdutil.ExitUnavailable, "read the response from %s: %w", r.shown, err)
	}
	return nil
}

func (r *consoleClient) noConsole() error {
	return cmdutil.UsageErrorf("%s is not a lockctl console, or its version is too old; expected an address such as http://host:8700", r.shown)
}

// refused is the error of an answer that has none of the record.
func (r *consoleClient) refused(response *http.Response) error {
	problem := response.Status
	switch plain := strings.HasPrefix(response.Header.Get("Content-Type"), "text/plain"); {
	case !plain && response.StatusCode == http.StatusNotFound: // a console would tell more
		return r.noConsole()
	case plain:
		line, _ := bufio.NewReader(io.LimitReader(response.Body, maxProblem)).ReadString('\n') // a part of it is better than nothing
		problem = cmp.Or(strings.TrimSpace(oneline.Text(line)), problem)
	}
	if response.StatusCode == http.StatusNotFound && strings.HasPrefix(problem, "This console does not record history") {
		return cmdutil.UsageErrorf("the console at %s does not record history; start it with --record", r.shown)
	}
	if response.StatusCode == http.StatusUnauthorized {
		if r.token == "" {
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
	return cmdutil.Errorf(code, "%s: %s", r.shown, problem)
}
