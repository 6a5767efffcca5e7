package dynamodb_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	neturl "net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	awsdb "github.com/aws/aws-sdk-go-v2/service/dynamodb"
	"github.com/aws/aws-sdk-go-v2/service/dynamodb/types"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/dynamodb"
	"github.com/lockctl/lockctl/internal/testing/dynaserver"
	"github.com/lockctl/lockctl/recipes"
)

func number(n string) types.AttributeValue { return &types.AttributeValueMemberN{Value: n} }

// testForeignItem has items of other programs in the table: they exclude, can't be broken, and stay as they are.
func testForeignItem(t *testing.T, server *dynaserver.Server) {
	c, client := dial(t, url(server.Addr())), direct(t, server.Addr())
	items := map[string]attributes{
		"cart":       {"price": number("5")},
		"owned":      {"ownerName": text("ann"), "data": text("secret")},
		"types":      {"ownerName": number("5"), "recordVersionNumber": number("5"), "leaseDuration": number("5")},
		"not a lock": {"isReleased": text("1"), "data": text("a release")},
		"undecided":  {"isReleased": &types.AttributeValueMemberBOOL{Value: true}, "fencingToken": text("x")},
	}
	for name, item := range items {
		item["key"] = text("foreign " + name)
		_, err := client.PutItem(within(t), &awsdb.PutItemInput{TableName: aws.String("locks"), Item: item})
		require.NoError(t, err)
	}
	h := lock(t, c, "foreign good")
	objects, err := c.Objects(within(t), recipes.Filter{Prefix: "foreign "})
	require.NoError(t, err)
	var names []string
	for _, o := range objects {
		names = append(names, strings.TrimPrefix(o.Name, "foreign "))
	}
	require.Equal(t, []string{"good", "owned", "types", "undecided"}, names, "what has anything of a lock")
	require.NoError(t, h.Unlock(within(t)))
	for name, item := range items {
		name = "foreign " + name
		_, err := mutex(t, c, name).TryLock(within(t))
		require.ErrorIs(t, err, recipes.ErrHeld, name)
		o, err := c.Inspect(within(t), name)
		require.NoError(t, err)
		for _, e := range o.Entries {
			require.Equal(t, "an item that is not a lock", string(e.Value))
			require.ErrorIs(t, c.Break(within(t), name, e), recipes.ErrInvalid)
		}
		require.ErrorIs(t, c.Break(within(t), name, recipes.Entry{ID: "ann"}), recipes.ErrConflict)
		require.Equal(t, item, get(t, client, name))
	}
}

// testForeignTokens has tokens that are none: locks can be taken, and their tokens grow.
func testForeignTokens(t *testing.T, server *dynaserver.Server) {
	c, client := dial(t, url(server.Addr())), direct(t, server.Addr())
	h := lock(t, c, "tokens")
	require.NoError(t, h.Unlock(within(t)))
	for _, token := range []types.AttributeValue{text("x"), number("-5"), number("1.5"), number("1e100"), number("9223372036854775807"), &types.AttributeValueMemberNULL{Value: true}} {
		item := get(t, client, "tokens")
		item["fencingToken"] = token
		_, err := client.PutItem(within(t), &awsdb.PutItemInput{TableName: aws.String("locks"), Item: item})
		require.NoError(t, err)
		next, err := mutex(t, c, "tokens").TryLock(within(t))
		require.NoError(t, err)
		require.Greater(t, next.Token(), h.Token())
		require.NoError(t, next.Unlock(within(t)))
		h = next
	}
}

// testRights has a server that lets a user do what the documentation names for each purpose, and no more.
func testRights(t *testing.T, server *dynaserver.Server) {
	page, err := os.ReadFile("../docs/reference/stores/dynamodb.md")
	require.NoError(t, err)
	rows := regexp.MustCompile(`(?m)^\|.*\| .dynamodb:.*$`).FindAllString(string(page), -1)
	var rights [][]string // to lock, to list, to make the table
	for _, purpose := range rows {
		var actions []string
		for _, m := range regexp.MustCompile("`dynamodb:([A-Z][A-Za-z]+)`").FindAllStringSubmatch(purpose, -1) {
			actions = append(actions, m[1])
		}
		rights = append(rights, actions)
	}
	require.Len(t, rights, 3)
	with := func(actions ...string) string {
		to := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(&neturl.URL{Scheme: "http", Host: server.Addr()})
			r.Out.Host = r.In.Host // which is signed
		}}
		front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if _, action, _ := strings.Cut(r.Header.Get("X-Amz-Target"), "."); !slices.Contains(actions, action) {
				w.WriteHeader(http.StatusBadRequest)
				_, _ = io.WriteString(w, `{"__type":"com.amazon.coral.service#AccessDeniedException","Message":"not authorized"}`)
				return
			}
			to.ServeHTTP(w, r)
		}))
		t.Cleanup(front.Close)
		return strings.TrimPrefix(front.URL, "http://")
	}
	dial(t, url(server.Addr())) // which makes the table
	c := dial(t, url(with(rights[0]...)))
	h := lock(t, c, "rights")
	_, err = mutex(t, c, "rights").TryLock(within(t))
	require.ErrorIs(t, err, recipes.ErrHeld)
	require.NoError(t, h.Publish(within(t), "renewed"))
	_, err = c.Objects(within(t), recipes.Filter{})
	require.ErrorIs(t, err, recipes.ErrDenied)
	require.NoError(t, h.Unlock(within(t)))

	_, err = dial(t, url(with(append(rights[0], rights[1]...)...))).Objects(within(t), recipes.Filter{})
	require.NoError(t, err)
	require.NoError(t, dynamodb.Migrate(within(t), direct(t, with(rights[2]...)), &dynamodb.Options{Table: "rights"}))
}
