package console

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

func TestAuditGapIsShownWhateverTheFilter(t *testing.T) {
	t.Parallel()
	acts := sampleActs()
	acts["prod"] = append(acts["prod"], recipes.Act{
		Do: recipes.ActGap, After: "137", Before: baseTime.Add(time.Hour).Format(time.RFC3339), At: baseTime.Add(3 * time.Hour),
	})
	address := startWithActs(t, Options{Record: openHistory(t), Access: parsePolicy(auditPolicy)}, acts)
	at := func(d time.Duration) string { return baseTime.Add(d).UTC().Format(time.RFC3339) }
	for query, want := range map[string]bool{
		"": true, "name=billing/key&user=dba": true, "action=break": true, "until=" + at(2*time.Hour): true,
		"until=" + at(time.Minute): false, "since=" + at(4*time.Hour): false,
	} {
		_, page := fetch(t, http.MethodGet, address+"/audit?"+query, userHeader("someone", "billing"))
		require.Equal(t, want, strings.Contains(page, "has a gap"), query)
		require.Equal(t, want, strings.Contains(page, "137 entries are missing"), query)
	}
	for query, want := range map[string]int{
		"acts=true&action=gap&backend=prod": http.StatusOK, "acts=true&action=break&backend=prod": http.StatusForbidden,
		"acts=true&action=gap": http.StatusForbidden, "action=gap&backend=prod": http.StatusBadRequest,
	} {
		response, body := fetch(t, http.MethodGet, address+"/api/history?"+query, userHeader("someone", "billing"))
		require.Equal(t, want, response.code, query)
		require.Equal(t, want == http.StatusOK, strings.Contains(body, `"after":"137"`), body)
	}
}
