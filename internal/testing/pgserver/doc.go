// Package pgserver runs PostgreSQL servers for tests, using Debian's postgresql package or the program that ProgramEnv
// selects. Each server listens on a free loopback port and stores its data in a temporary directory. By default, it
// requires no password and does not flush to disk.
//
// If PostgreSQL is not installed, the test is skipped, or fails if the CI environment variable is set.
package pgserver
