package deploy

import (
	"encoding/json"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes/memory"
)

// TestDashboardAndAlerts runs Prometheus with the shipped configuration against a console that is first idle, then
// under load, and then gone.
func TestDashboardAndAlerts(t *testing.T) {
	t.Parallel()
	program := testserver.Find(t, "prometheus")
	server := memory.NewServer()
	site := startConsole(t, server)
	prometheus := startPrometheus(t, program, site.Listener.Addr().String())
	panels := dashboardPanels(t)
	alerting := func(name string) bool { return strings.Contains(fetch(t, prometheus+"/api/v1/alerts"), name) }
	awaitValues := func(p panel, want ...string) {
		testwait.Eventually(t, p.Title+" to show "+strings.Join(want, ","), func() bool { return slices.Equal(want, p.values(t, prometheus)) })
	}
	for _, p := range panels {
		if p.Title == "Backends" {
			awaitValues(p, "up")
		} else if p.Type == "stat" {
			awaitValues(p, "0")
		}
	}

	generateLoad(t, server)
	for _, p := range panels {
		testwait.Eventually(t, "data for "+p.Title, func() bool { return len(p.values(t, prometheus)) > 0 })
	}
	promtool(t, fetch(t, site.URL+"/metrics"), "check", "metrics")
	testwait.Eventually(t, "only the expected alert", func() bool { return alerting("LockctlDeadLetters") && !alerting("LockctlConsoleDown") })

	site.Close()
	testwait.Eventually(t, "an alert for the console", func() bool { return alerting("LockctlConsoleDown") })
	for _, p := range panels {
		if p.Title == "Backends" {
			awaitValues(p, "no console")
		} else {
			awaitValues(p)
		}
	}
	require.NotContains(t, fetch(t, prometheus+"/api/v1/rules"), `"health":"err"`)
}

// TestPanelsShowGaps checks the settings with which Grafana would keep showing a value that Prometheus no longer has.
func TestPanelsShowGaps(t *testing.T) {
	t.Parallel()
	for _, p := range dashboardPanels(t) {
		require.False(t, p.FieldConfig.Defaults.Custom.SpanNulls, p.Title)
		require.Empty(t, p.Options.Legend.Calcs, p.Title)
		for _, target := range p.Targets {
			// A single figure from a range query is the last value in the dashboard's period, however old.
			require.True(t, p.Type == "timeseries" || target.Instant && !target.Range, p.Title)
		}
	}
}

type panel struct {
	Title, Type string
	Targets     []struct {
		Expr           string
		Instant, Range bool
	}
	Options     struct{ Legend struct{ Calcs []string } }
	FieldConfig struct {
		Defaults struct {
			Custom   struct{ SpanNulls bool }
			Mappings []struct{ Options map[string]any }
		}
	}
}

// dashboardPanels returns the panels that have queries.
func dashboardPanels(t *testing.T) []panel {
	data, err := os.ReadFile("grafana/lockctl.json")
	require.NoError(t, err)
	var dashboard struct{ Panels []panel }
	require.NoError(t, json.Unmarshal(data, &dashboard))
	require.NotEmpty(t, dashboard.Panels)
	return slices.DeleteFunc(dashboard.Panels, func(p panel) bool { return p.Type == "row" })
}

// values returns what the panel shows for the present moment. The rate interval exceeds the test's timeout, so a rate
// that outlives the console fails the test.
func (p panel) values(t *testing.T, prometheus string) (values []string) {
	for _, target := range p.Targets {
		var response struct {
			Data struct{ Result []struct{ Value [2]any } }
		}
		query := strings.NewReplacer("$backend", ".*", "$__rate_interval", "10m").Replace(target.Expr)
		require.NoError(t, json.Unmarshal([]byte(fetch(t, prometheus+"/api/v1/query?query="+url.QueryEscape(query))), &response))
		for _, result := range response.Data.Result {
			value := result.Value[1].(string)
			for _, mapping := range p.FieldConfig.Defaults.Mappings {
				if mapped, ok := mapping.Options[value].(map[string]any); ok {
					value = mapped["text"].(string)
				}
			}
			if value != "NaN" {
				values = append(values, value)
			}
		}
	}
	return values
}
