package wire

import (
	"math"
	"sync"
)

// xidQuarter is a quarter of the range of xids, which wrap around to 0.
const xidQuarter = 1 << 29

// An xidSequence numbers pipelined requests. It uses the half of the range that is farthest from go-zookeeper's latest xid.
//
// All connections of a session share it, because a server identifies a committed write by its session and xid, and a write from
// the previous connection may still be in progress. The zero value is ready to use, and safe for concurrent use.
type xidSequence struct {
	mu      sync.Mutex
	last    int32
	library int32
}

// avoid records an xid that go-zookeeper has used.
func (s *xidSequence) avoid(xid int32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.library = xid
}

// next returns an xid that no request in flight has.
func (s *xidSequence) next() int32 {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last = (s.last + 1) & math.MaxInt32
	if !farApart(s.last, s.library) {
		s.last = (s.library + 2*xidQuarter) & math.MaxInt32
	}
	return s.last
}

// contains reports whether xid is in the sequence's half of the range.
func (s *xidSequence) contains(xid int32) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return xid >= 0 && farApart(xid, s.library)
}

func farApart(a, b int32) bool {
	distance := (a - b) & math.MaxInt32
	return distance >= xidQuarter && distance < 3*xidQuarter
}
