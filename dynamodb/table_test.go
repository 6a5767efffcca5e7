package dynamodb_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	neturl "net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/dynamodb"
	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/testing/dynaserver"
	"github.com/lockctl/lockctl/recipes"
)

// withStatus returns the address of a proxy that reports the table's status, most of which dynalite does not implement.
// If code is set, the proxy rejects all other requests with that error.
func withStatus(t *testing.T, server *dynaserver.Server, status func() string, code string) string {
	return withDescription(t, server, func() string { return fmt.Sprintf(`{"TableStatus": %q}`, status()) }, code)
}

// withDescription is like withStatus, for the whole JSON description of the table.
func withDescription(t *testing.T, server *dynaserver.Server, table func() string, code string) string {
	forward := httputil.NewSingleHostReverseProxy(&neturl.URL{Scheme: "http", Host: server.Addr()})
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case strings.HasSuffix(r.Header.Get("X-Amz-Target"), ".DescribeTable"):
			fmt.Fprintf(w, `{"Table": %s}`, table())
		case code != "":
			w.WriteHeader(http.StatusBadRequest)
			fmt.Fprintf(w, `{"__type": "com.amazonaws.dynamodb.v20120810#%s", "message": "rejected"}`, code)
		default:
			forward.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(proxy.Close)
	return proxy.Listener.Addr().String()
}

func testTableStatuses(t *testing.T, server *dynaserver.Server) {
	dial(t, url(server.Addr())) // creates the table
	for _, c := range []struct {
		status, code string
		want         error
	}{
		{"UPDATING", "", nil},
		{"DELETING", "", recipes.ErrUnavailable},
		{"DELETING", "ResourceNotFoundException", recipes.ErrUnavailable},
		{"ARCHIVING", "ValidationException", recipes.ErrUnavailable},
		{"ARCHIVED", "ValidationException", recipes.ErrUnavailable},
		{"INACCESSIBLE_ENCRYPTION_CREDENTIALS", "", nil},
		{"INACCESSIBLE_ENCRYPTION_CREDENTIALS", "ValidationException", recipes.ErrInvalid},
		{"REPLICATION_NOT_AUTHORIZED", "", nil},
		{"REPLICATION_NOT_AUTHORIZED", "AccessDeniedException", recipes.ErrDenied},
		{"FUTURE", "", nil},
		{"FUTURE", "FutureException", recipes.ErrUnavailable},
	} {
		t.Run(c.status+"/"+c.code, func(t *testing.T) {
			to, named := url(withStatus(t, server, func() string { return c.status }, c.code)), "has the status "+c.status
			if c.want == nil {
				require.NoError(t, lock(t, dial(t, to), "status").Unlock(testContext(t)))
			} else {
				_, err := dynamodb.Dial(testContext(t), to, nil)
				require.ErrorIs(t, err, c.want)
				require.ErrorContains(t, err, named)
			}
			if c.code != "" {
				_, err := dynamodb.Dial(testContext(t), to, &dynamodb.Options{Existing: true})
				require.ErrorContains(t, err, named)
			}
			report := checkup.New(checkup.Options{Lock: "status"})
			require.NoError(t, dynamodb.Diagnose(testContext(t), to, report))
			require.Equal(t, c.status != "UPDATING", strings.Contains(fmt.Sprint(report.Findings()), named), report.Findings())
		})
	}
}

func testDialWaitsForCreation(t *testing.T, server *dynaserver.Server) {
	dial(t, url(server.Addr())) // creates the table
	var polls atomic.Int32
	dial(t, url(withStatus(t, server, func() string {
		if polls.Add(1) <= 3 {
			return "CREATING"
		}
		return "UPDATING"
	}, "")))
	require.EqualValues(t, 4, polls.Load())
}

func TestGlobalTableIsRefused(t *testing.T) {
	t.Parallel()
	server := dynaserver.Start(t)
	dial(t, url(server.Addr())) // creates the table
	global := url(withDescription(t, server, func() string { return `{"TableStatus": "ACTIVE", "Replicas": [{"RegionName": "eu-west-1"}]}` }, ""))
	m, err := dial(t, global).Mutex("global", nil)
	require.NoError(t, err)
	_, err = m.Lock(testContext(t))
	require.ErrorIs(t, err, recipes.ErrInvalid)
	require.ErrorContains(t, err, "accept=global-table")
	require.NoError(t, lock(t, dial(t, global+"&accept=global-table"), "global").Unlock(testContext(t)))
	_, err = dynamodb.Dial(testContext(t), global+"&accept=eviction", nil)
	require.ErrorContains(t, err, "valid risks are global-table")
}
