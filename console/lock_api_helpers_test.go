package console

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/console/internal/lockapi"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

// A replica is a console that serves the lock API. Requests bypass the network, so that tests can use simulated time.
type replica struct {
	*Console
	t      *testing.T
	client *recipes.Client // another process on the same backend
	link   *memory.Link    // of the API's client
	stop   func()
}

func startReplica(t *testing.T, server *memory.Server, opts *Options) replica {
	r := replica{t: t, client: must(memory.Open(server, nil)), link: &memory.Link{}}
	t.Cleanup(func() { r.client.Close() })
	r.Console = must(New([]Backend{{Name: "prod", Identity: "memory://prod", Client: r.client, LockAPI: func(context.Context) (*recipes.Client, error) {
		return memory.Open(server, &memory.Options{Link: r.link})
	}}}, opts))
	r.stop = runConsole(t, r.Console)
	return r
}

// tokenPolicy parses rules, and adds tokens whose secrets are their names.
func tokenPolicy(rules string, names ...string) *access.Policy {
	policy := must(access.Read("access.yml", []byte("rules: "+rules)))
	for _, name := range names {
		sum := sha256.Sum256([]byte(name))
		policy.Tokens = append(policy.Tokens, access.Token{Name: name, Hash: sum[:]})
	}
	return policy
}

func bearer(name string) []string { return []string{"Authorization", "Bearer " + name} }

// A reply has the fields of all responses.
type reply struct {
	Status                                        int
	Header                                        http.Header
	Code, Detail, Field, Holder, Key, Token, Name string
	ValidFor                                      float64 `json:"valid_for"`
	RetryAfter                                    float64 `json:"retry_after"`
	Remaining                                     int
	Waited                                        float64
	Reused, Released, Withdrawn                   bool
}

// keyed returns the body of a request for the hold, with additional fields.
func (r reply) keyed(fields string) string { return fmt.Sprintf(`{"key": %q%s}`, r.Key, fields) }

// post sends a request from this machine. The headers are pairs of names and values.
func (r replica) post(operation, body string, headers ...string) reply {
	r.t.Helper()
	return r.send(newAPIRequest(r.t.Context(), operation, body, headers...))
}

// beginAcquire is like post, but does not wait for the response.
func (r replica) beginAcquire(ctx context.Context, body string, headers ...string) <-chan reply {
	result := make(chan reply, 1)
	go func() { result <- r.send(newAPIRequest(ctx, "acquire", body, headers...)) }()
	return result
}

func newAPIRequest(ctx context.Context, operation, body string, headers ...string) *http.Request {
	request := httptest.NewRequestWithContext(ctx, http.MethodPost, "http://127.0.0.1:8700/api/v1/"+operation, strings.NewReader(body))
	request.RemoteAddr = "127.0.0.1:50000"
	for i := 0; i < len(headers); i += 2 {
		request.Header.Set(headers[i], headers[i+1])
	}
	return request
}

// send checks that the response matches the OpenAPI document.
func (r replica) send(request *http.Request) reply {
	r.t.Helper()
	w := httptest.NewRecorder()
	r.ServeHTTP(w, request)
	assert.NoError(r.t, checkAgainstSpec(strings.TrimPrefix(request.URL.Path, "/api/v1/"), w), w.Body.String())
	result := reply{Status: w.Code, Header: w.Header()}
	assert.NoError(r.t, json.Unmarshal(w.Body.Bytes(), &result))
	assert.Equal(r.t, w.Code, result.Status)
	return result
}

func (r replica) payEntries() []recipes.Entry {
	return must(r.client.Inspect(r.t.Context(), "pay")).Entries
}

// requireProblem checks the status and the code of an error response.
func requireProblem(t *testing.T, got reply, status int, code string) {
	t.Helper()
	require.Equal(t, fmt.Sprint(status, code), fmt.Sprint(got.Status, got.Code), got.Detail)
}

var spec struct {
	sync.Mutex
	document any
	compiler *jsonschema.Compiler
}

// specAt returns the object at a JSON pointer, or nil.
func specAt(pointer string) map[string]any {
	node, _ := spec.document.(map[string]any)
	for _, part := range strings.Split(pointer, "/")[1:] {
		node, _ = node[strings.ReplaceAll(part, "~1", "/")].(map[string]any)
	}
	return node
}

// checkAgainstSpec validates the status, the headers and the body of a response. It also refuses undocumented fields.
func checkAgainstSpec(operation string, w *httptest.ResponseRecorder) error {
	spec.Lock()
	defer spec.Unlock()
	if spec.compiler == nil {
		spec.document, spec.compiler = must(jsonschema.UnmarshalJSON(bytes.NewReader(lockapi.Spec))), jsonschema.NewCompiler()
		spec.compiler.AssertFormat()
		for _, name := range []string{"Hold", "Release", "Decision", "Problem"} {
			specAt("#/components/schemas/" + name)["additionalProperties"] = false
		}
		if err := spec.compiler.AddResource("urn:lock-api", spec.document); err != nil {
			return err
		}
	}
	pointer := fmt.Sprintf("#/paths/~1%s/post/responses/%d", operation, w.Code)
	if ref, ok := specAt(pointer)["$ref"].(string); ok {
		pointer = ref
	}
	validate := func(part string, value any) error {
		schema, err := spec.compiler.Compile("urn:lock-api" + pointer + part + "/schema")
		if err != nil {
			return err
		}
		return schema.Validate(value)
	}
	for name := range specAt(pointer + "/headers") {
		var value any = w.Header().Get(name)
		if n, err := strconv.Atoi(w.Header().Get(name)); err == nil {
			value = n
		}
		if err := validate("/headers/"+name, value); err != nil || value == "" {
			return fmt.Errorf("header %s is %q: %w", name, value, err)
		}
	}
	body, err := jsonschema.UnmarshalJSON(bytes.NewReader(w.Body.Bytes()))
	if err != nil {
		return err
	}
	return validate("/content/"+strings.ReplaceAll(w.Header().Get("Content-Type"), "/", "~1"), body)
}

func TestSpecCheckRejectsWrongResponses(t *testing.T) {
	const hold = `{"name": "a", "backend": "b", "key": "k", "valid_for": 1, "token": `
	check := func(status int, contentType, body string) error {
		w := &httptest.ResponseRecorder{Code: status, Body: bytes.NewBufferString(body)}
		w.Header().Set("Content-Type", contentType)
		return checkAgainstSpec("acquire", w)
	}
	require.NoError(t, check(200, "application/json", hold+`"7"}`))
	require.Error(t, check(200, "application/json", hold+`7}`))
	require.Error(t, check(200, "application/json", hold+`"7", "extra": 1}`))
	require.Error(t, check(200, "text/plain", hold+`"7"}`))
	require.Error(t, check(201, "application/json", hold+`"7"}`))
	require.NoError(t, check(409, "application/problem+json", `{"code": "held", "status": 409, "title": "", "detail": ""}`))
	require.Error(t, check(409, "application/problem+json", `{"code": "lost", "status": 409, "title": "", "detail": ""}`))
	require.ErrorContains(t, check(503, "application/problem+json", `{"code": "unavailable", "status": 503, "title": "", "detail": ""}`), "Retry-After")
}
