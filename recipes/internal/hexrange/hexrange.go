// Package hexrange divides a set of hexadecimal hashes into pages, so that a store that can only list and count by prefix
// can be scanned in bounded steps.
package hexrange

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
)

const (
	digits   = "0123456789abcdef"
	maxDepth = 8
)

// A Prefix selects the hashes that start with it. The empty Prefix selects all of them.
type Prefix string

// A CountFunc returns the number of hashes with a prefix. It need only be accurate enough for a comparison with limit.
type CountFunc func(p Prefix, limit int) (int, error)

// Valid reports whether p can result from Narrow and Next.
func (p Prefix) Valid() bool { return len(p) <= maxDepth && strings.Trim(string(p), digits) == "" }

// Share returns the fraction of all hashes that p selects.
func (p Prefix) Share() float64 { return math.Pow(16, -float64(len(p))) }

// Narrow returns the first page of p that has fewer than size hashes.
func (p Prefix) Narrow(size int, count CountFunc) (Prefix, error) {
	for ; len(p) < maxDepth; p += "0" {
		if n, err := count(p, size); err != nil || n < size {
			return p, err
		}
	}
	return p, nil
}

// Next returns the widest range that starts where p ends. After the last range, it returns the empty Prefix.
func (p Prefix) Next() Prefix {
	rest := strings.TrimRight(string(p), "f")
	if rest == "" {
		return ""
	}
	last := len(rest) - 1
	return Prefix(rest[:last] + string(digits[strings.IndexByte(digits, rest[last])+1]))
}

// Estimate counts a random 256th of the hashes. It returns their likely total, and a bound that the total almost certainly does
// not exceed.
func Estimate(limit int, count CountFunc) (total, bound int, _ error) {
	n, err := count(Prefix(fmt.Sprintf("%02x", rand.IntN(256))), limit)
	return 256 * n, 256 * (n + 6*int(math.Sqrt(float64(n))) + 24), err // six standard deviations, and a margin for small samples
}
