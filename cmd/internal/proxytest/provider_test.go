package proxytest

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// An account is a user of the identity provider.
type account struct {
	email  string
	groups []string
}

// A provider is a minimal OpenID Connect provider that signs in an account without asking. Like Dex, it identifies
// users by opaque IDs, and includes their groups only for the scope "groups".
type provider struct {
	url  string
	next atomic.Pointer[account] // the account to sign in
}

var signingKey = sync.OnceValue(func() *rsa.PrivateKey { return must(rsa.GenerateKey(rand.Reader, 2048)) })

type object = map[string]any

func startProvider(t *testing.T) *provider {
	mux := http.NewServeMux()
	server := httptest.NewUnstartedServer(mux)
	p := &provider{url: "http://" + server.Listener.Addr().String()}
	serveJSON := func(path string, response func(*http.Request) object) {
		mux.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(response(r)) // a failure shows up as a failed login
		})
	}
	serveJSON("/.well-known/openid-configuration", func(*http.Request) object {
		return object{"issuer": p.url, "authorization_endpoint": p.url + "/login", "token_endpoint": p.url + "/token", "jwks_uri": p.url + "/keys"}
	})
	serveJSON("/keys", func(*http.Request) object {
		return object{"keys": []object{{"kty": "RSA", "alg": "RS256", "e": "AQAB", "n": encode(signingKey().N.Bytes())}}}
	})
	mux.HandleFunc("/login", func(w http.ResponseWriter, r *http.Request) {
		result := url.Values{"state": {r.FormValue("state")}, "code": {r.FormValue("scope")}} // the code carries the scope
		http.Redirect(w, r, r.FormValue("redirect_uri")+"?"+result.Encode(), http.StatusFound)
	})
	serveJSON("/token", func(r *http.Request) object {
		return object{"access_token": "access", "token_type": "Bearer", "expires_in": 3600, "id_token": p.idToken(r.FormValue("code"))}
	})
	server.Start()
	t.Cleanup(server.Close)
	return p
}

func (p *provider) idToken(scope string) string {
	user := p.next.Load()
	claims := object{"iss": p.url, "aud": "lockctl", "sub": "00u1f3a9c7", "email": user.email, "exp": time.Now().Add(time.Hour).Unix()}
	if slices.Contains(strings.Fields(scope), "groups") {
		claims["groups"] = user.groups
	}
	text := encode([]byte(`{"alg":"RS256"}`)) + "." + encode(must(json.Marshal(claims)))
	sum := sha256.Sum256([]byte(text))
	return text + "." + encode(must(rsa.SignPKCS1v15(nil, signingKey(), crypto.SHA256, sum[:])))
}

func encode(data []byte) string { return base64.RawURLEncoding.EncodeToString(data) }
