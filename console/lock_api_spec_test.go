package console

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/console/internal/lockapi"
	"github.com/lockctl/lockctl/recipes/memory"
)

func TestOpenAPIServerURLIncludesTheBasePath(t *testing.T) {
	for _, base := range []string{"", "/ops/locks"} {
		r := startReplica(t, memory.NewServer(), &Options{BasePath: base})
		w := httptest.NewRecorder()
		r.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "http://other.test"+base+"/api/v1/openapi.json", nil))
		var document struct{ Servers []struct{ URL string } }
		require.NoError(t, json.Unmarshal(w.Body.Bytes(), &document))
		require.Len(t, document.Servers, 1)
		require.Equal(t, base+"/api/v1", document.Servers[0].URL)
	}
}

func TestOpenAPICountsLengthsAsTheServerDoes(t *testing.T) {
	require.NotContains(t, string(lockapi.Spec), `"maxLength"`, "it counts characters")
	var document struct {
		Components struct {
			Schemas map[string]struct {
				Properties map[string]struct{ Description string }
			}
		}
	}
	require.NoError(t, json.Unmarshal(lockapi.Spec, &document))
	synctest.Test(t, func(t *testing.T) {
		r := startReplica(t, memory.NewServer(), nil)
		for _, test := range []struct {
			operation, schema string
			fields            []string
		}{{"acquire", "AcquireRequest", []string{"name", "id", "label", "host", "link"}}, {"take", "TakeRequest", []string{"name", "key"}}} {
			for _, field := range test.fields {
				stated := regexp.MustCompile(`at most (\d+) bytes`).FindStringSubmatch(document.Components.Schemas[test.schema].Properties[field].Description)
				require.NotNil(t, stated, field)
				refused := func(text string) string {
					body := map[string]string{"name": "pay", field: text}
					if test.operation == "acquire" {
						body["ttl"] = "1h"
					}
					return r.post(test.operation, string(must(json.Marshal(body)))).Field
				}
				start := map[string]string{"link": "http://a.test/"}[field]
				longest := start + strings.Repeat("é", (must(strconv.Atoi(stated[1]))-len(start))/2)
				require.Empty(t, refused(longest), "%s of %s", field, test.operation)
				require.Equal(t, field, refused(longest+"a"), test.operation)
			}
		}
	})
}
