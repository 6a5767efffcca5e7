// Package httplimit rate-limits an http.Handler with a limiter that all processes share.
//
//	limiter, err := ratelimit.New(client, "api", &ratelimit.Options{…})
//	…
//	handler, err := httplimit.New(mux, limiter, &httplimit.Options{
//		Key:    byTenant,
//		Exempt: func(r *http.Request) bool { return r.URL.Path == "/healthz" },
//	})
//
// A request over the limit receives status 429, a Retry-After header, and an RFC 9457 problem details
// body. Responses to admitted and rejected requests carry the RateLimit and RateLimit-Policy
// headers of the IETF draft (draft-ietf-httpapi-ratelimit-headers, version 10). Both are lists
// of structured fields, such as
//
//	RateLimit-Policy: "api";q=100;w=1
//	RateLimit: "api";r=73;t=1
//
// where q is the quota, w is its window in seconds, r is the remaining quota, and t is the number
// of seconds until the quota is fully restored. For a token bucket, the quota is the rate and does
// not include the burst.
//
// The remaining quota is this process's estimate: other processes may hold more tokens, or may be
// about to take the remaining ones.
//
// A request that is rejected because the backend is unreachable receives status 503 and only the
// Retry-After header; see ratelimit.Options.OnUnavailable.
//
// Exempt requests bypass the limiter and receive none of these headers; see [Options].
package httplimit
