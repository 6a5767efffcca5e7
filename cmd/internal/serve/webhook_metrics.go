package serve

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/lockctl/lockctl/problems/webhook"
)

// webhookMetrics returns the delivery metrics of a sender. They identify each webhook by its position, because even
// the host in its URL can be a secret.
func webhookMetrics(sender *webhook.Sender) prometheus.Gatherer {
	labels := []string{"webhook", "form"}
	deliveries := prometheus.NewDesc("lockctl_webhook_deliveries_total",
		"Attempts to deliver notifications to a webhook, by outcome: delivered or failed.", []string{"webhook", "form", "outcome"}, nil)
	pending := prometheus.NewDesc("lockctl_webhook_pending_notifications", "Number of notifications that await delivery.", labels, nil)
	dropped := prometheus.NewDesc("lockctl_webhook_dropped_notifications_total",
		"Notifications that were dropped because the webhook's queue was full.", labels, nil)
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectorFunc(func(ch chan<- prometheus.Metric) {
		for i, s := range sender.Stats() {
			position := strconv.Itoa(i + 1)
			ch <- prometheus.MustNewConstMetric(deliveries, prometheus.CounterValue, float64(s.Delivered), position, s.Form, "delivered")
			ch <- prometheus.MustNewConstMetric(deliveries, prometheus.CounterValue, float64(s.Failed), position, s.Form, "failed")
			ch <- prometheus.MustNewConstMetric(pending, prometheus.GaugeValue, float64(s.Pending), position, s.Form)
			ch <- prometheus.MustNewConstMetric(dropped, prometheus.CounterValue, float64(s.Dropped), position, s.Form)
		}
	}))
	return registry
}

// A collectorFunc is a prometheus.Collector whose set of metrics never changes.
type collectorFunc func(chan<- prometheus.Metric)

// Describe implements prometheus.Collector.
func (f collectorFunc) Describe(ch chan<- *prometheus.Desc) { prometheus.DescribeByCollect(f, ch) }

// Collect implements prometheus.Collector.
func (f collectorFunc) Collect(ch chan<- prometheus.Metric) { f(ch) }
