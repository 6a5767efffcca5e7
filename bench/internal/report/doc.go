// Package report turns benchmark measurements into statistics, tables, charts and a complete report.
//
// A [Scenario] is a workload. A [Result] holds one contender's measurements in a scenario, and a [Sample] holds
// one round of them. Every contender runs once per round, so samples from the same round are comparable. To
// compare two contenders, the package computes their ratio in each round and reports the median.
package report
