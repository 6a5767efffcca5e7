// Package proxytest tests the documented reverse proxy configurations. The tests extract them from the docs, and run
// them with the real nginx, oauth2-proxy, lockctl and browser. Only addresses and file paths are replaced. They also
// run the lock API's clients through such a proxy, and through HAProxy.
package proxytest
