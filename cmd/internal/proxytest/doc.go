// Package proxytest tests the documented reverse proxy configurations. The tests extract them from the docs, and run
// them with the real nginx, oauth2-proxy, lockctl and browser. Only addresses and file paths are replaced.
package proxytest
