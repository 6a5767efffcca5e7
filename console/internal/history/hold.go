package history

import (
	"context"
	"fmt"
	"hash/fnv"
	"strconv"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// A HoldKey identifies a hold among those of its object.
type HoldKey struct {
	since int64 // Unix time in microseconds
	hash  uint32
}

// KeyOf returns the key of a hold.
func KeyOf(h *recipes.HoldRecord) HoldKey {
	hash := fnv.New32a()
	_, _ = fmt.Fprintln(hash, h.Token, h.Session, h.ID, h.Part) // a hash accepts every write
	return HoldKey{h.Since.UnixMicro(), hash.Sum32()}
}

// String encodes the key for use in a URL.
func (k HoldKey) String() string { return fmt.Sprintf("%d.%x", k.since, k.hash) }

// ParseHoldKey decodes the result of [HoldKey.String].
func ParseHoldKey(text string) (HoldKey, bool) {
	first, second, _ := strings.Cut(text, ".")
	since, sinceErr := strconv.ParseInt(first, 10, 64)
	hash, hashErr := strconv.ParseUint(second, 16, 32)
	return HoldKey{since, uint32(hash)}, sinceErr == nil && hashErr == nil
}

// FindHold returns the hold with a key among those that q selects, or nil.
func FindHold(ctx context.Context, s record.Source, q record.Query, key HoldKey) (*recipes.HoldRecord, error) {
	q.Until, q.Limit = time.UnixMicro(key.since+1), -1
	for h, err := range s.Holds(ctx, q) {
		if err != nil || h.Since.UnixMicro() < key.since {
			return nil, err
		}
		if KeyOf(&h.HoldRecord) == key {
			return &h.HoldRecord, nil
		}
	}
	return nil, nil
}

// Extent returns the period from the request of a hold to its end, or to now.
func Extent(h *recipes.HoldRecord, now time.Time) Period {
	if h.Ended.IsZero() {
		return Period{From: statejson.Earliest(*h), Until: now}
	}
	return Period{From: statejson.Earliest(*h), Until: h.Ended.At}
}
