package recipes

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes/driver"
)

func TestAcquiredTime(t *testing.T) {
	t.Parallel()
	joined := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	later, created := joined.Add(time.Hour), joined.Add(time.Minute)
	template := newTemplate(KindMutex, "", Owner{})
	older := []byte(`{"kind":"mutex","since":"2026-03-01T12:00:00Z"}`)
	for name, tc := range map[string]struct {
		value    []byte
		revision uint64 // 0 for a lease
		want     time.Time
	}{
		"no wait":                  {template.encode(joined), 1, joined},
		"a short wait":             {template.encodeAttempt(joined, joined.Add(time.Millisecond)), 0, joined},
		"a long wait":              {template.encodeAttempt(joined, later), 0, later},
		"an older version":         {older, 1, time.Time{}},
		"an older version's lease": {older, 0, created},
		"another program":          {[]byte("x"), 1, time.Time{}},
		"another program's lease":  {[]byte("x"), 0, created},
		"an invalid time":          {[]byte(`{"kind":"mutex","timed":true,"acquired":"9999-12-31T23:59:59-01:00"}`), 1, time.Time{}},
	} {
		var m lockModel
		m.put(driver.Entry{ID: "a", Revision: tc.revision, Value: tc.value, Created: created}, "")
		require.Equal(t, tc.want, m.snapshot("lock").HeldSince, name)
	}
}
