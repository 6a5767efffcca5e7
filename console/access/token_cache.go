package access

import (
	"sync"
	"time"
)

// maxTokenAge is how long the contents of a token's file are reused, and so the longest delay of a revocation.
const maxTokenAge = time.Second

// tokenFiles is not part of a Policy, which programs may copy and build from literals.
var tokenFiles tokenCache

// A tokenCache holds the hashes of token files. It is safe for concurrent use.
type tokenCache struct{ byFile sync.Map }

type cachedToken struct {
	hash []byte
	at   time.Time // from before the read, so that a slow read cannot delay a revocation
}

// hash returns the hash of a token as of at most maxAge ago.
func (c *tokenCache) hash(t Token, maxAge time.Duration) []byte {
	if t.File == "" {
		return t.Hash
	}
	now := time.Now()
	if cached, ok := c.byFile.Load(t.File); ok && now.Sub(cached.(cachedToken).at) < maxAge {
		return cached.(cachedToken).hash
	}
	hash := t.hash()
	c.byFile.Store(t.File, cachedToken{hash, now})
	return hash
}
