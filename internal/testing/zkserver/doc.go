// Package zkserver runs a standalone ZooKeeper server or an ensemble for tests and benchmarks, using the jars from
// Debian's zookeeper package. Each server listens on free loopback ports and stores its data in a temporary
// directory.
//
// The tick time is 200 ms, which allows sessions as short as 400 ms. Other relevant settings keep their defaults, so
// each write is flushed to disk before it is acknowledged.
//
// If Java or the jars are not installed, the test is skipped, or fails if the CI environment variable is set.
package zkserver
