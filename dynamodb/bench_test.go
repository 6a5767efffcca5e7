package dynamodb_test

import (
	"testing"

	"github.com/lockctl/lockctl/internal/testing/dynaserver"
)

// BenchmarkLockUnlock measures an uncontended lock and unlock on dynalite, which is not representative of DynamoDB.
func BenchmarkLockUnlock(b *testing.B) {
	c := dial(b, url(dynaserver.Start(b).Addr()))
	m := mutex(b, c, "bench")
	for b.Loop() {
		h, err := m.Lock(b.Context())
		if err == nil {
			err = h.Unlock(b.Context())
		}
		if err != nil {
			b.Fatal(err)
		}
	}
}
