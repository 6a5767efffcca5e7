// Package txtest runs the conformance suites on a driver that is built on package txstore, and adds the tests that are
// specific to such drivers: those of the joint lease, of the change log, and of housekeeping without a daemon.
package txtest
