package dynamodb_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	neturl "net/url"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/dynamodb"
	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/checkup/scratch"
	"github.com/lockctl/lockctl/internal/permission"
	"github.com/lockctl/lockctl/internal/testing/dynaserver"
	"github.com/lockctl/lockctl/internal/testing/permtest"
	"github.com/lockctl/lockctl/recipes"
)

// allowOnly returns the address of a proxy that denies all other actions as IAM does, because dynalite has no permissions.
func allowOnly(t *testing.T, server *dynaserver.Server, granted []permission.Permission) string {
	to := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(&neturl.URL{Scheme: "http", Host: server.Addr()})
		r.Out.Host = r.In.Host // the signature covers the host
	}}
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, action, _ := strings.Cut(r.Header.Get("X-Amz-Target"), "."); !slices.Contains(granted, permission.Permission{Action: "dynamodb:" + action}) {
			w.WriteHeader(http.StatusBadRequest)
			_, _ = fmt.Fprintf(w, `{"__type":"com.amazon.coral.service#AccessDeniedException","Message":"not authorized to perform: dynamodb:%s"}`, action)
			return
		}
		to.ServeHTTP(w, r)
	}))
	t.Cleanup(proxy.Close)
	return strings.TrimPrefix(proxy.URL, "http://")
}

func testPermissionTable(t *testing.T, server *dynaserver.Server) {
	permtest.Run(t, permtest.Suite{
		Table: permission.DynamoDB(), Leases: true,
		Mention:   func(_ string, p permission.Permission) string { return p.Action },
		Unreached: func(_ permission.Use, p permission.Permission) bool { return p.Action == "dynamodb:DeleteItem" }, // for locks that are a minute old
		NewRole: func(t *testing.T, name string, granted []permission.Permission) permtest.Role {
			addr := allowOnly(t, server, granted)
			urlAt := func(addr string) string { return strings.Replace(url(addr), "/locks", "/"+name, 1) }
			require.NoError(t, dynamodb.Migrate(testContext(t), awsClient(t, server.Addr()), &dynamodb.Options{Table: name}))
			return permtest.Role{
				Dial: func(ctx context.Context, admin bool, o recipes.ClientOptions) (permtest.Client, error) {
					return dynamodb.Dial(ctx, urlAt(map[bool]string{false: addr, true: server.Addr()}[admin]), &dynamodb.Options{Lease: permtest.LeaseOptions(o)})
				},
				Diagnose: func(ctx context.Context, r *checkup.Report) error { return dynamodb.Diagnose(ctx, urlAt(addr), r) },
				Setup: func(ctx context.Context) error {
					c, err := dynamodb.Dial(ctx, urlAt(addr), &dynamodb.Options{Table: name + "-new"})
					if err != nil {
						return err
					}
					return c.Close()
				},
			}
		},
	})
}

func testScratchItemIsRemoved(t *testing.T, server *dynaserver.Server) {
	dial(t, url(server.Addr())) // creates the table
	c := dial(t, url(allowOnly(t, server, permission.DynamoDB().Needs(permission.Locks, permission.Prune))))
	name := scratch.Unique()
	require.NoError(t, lock(t, c, name).Unlock(testContext(t)))
	require.NoError(t, c.Close())
	require.Empty(t, get(t, awsClient(t, server.Addr()), name))
}
