package wire

import "sync"

// minReadBytes is the size of a request that any server accepts.
const minReadBytes = 2 << 10

// A readLimit is what a TreeDialer's connections have learned about jute.maxbuffer. A server closes the connection on a larger
// request, and doesn't reveal the limit. The zero value has no limit, and is safe for concurrent use.
type readLimit struct {
	mu       sync.Mutex
	answered int // the size of the largest request that got a reply
	lowered  int // 0 until a larger one has ended its connection
}

// fit returns the longest prefix of ops that one request may have, but at least one operation.
func (l *readLimit) fit(ops []ReadOp) []ReadOp {
	l.mu.Lock()
	defer l.mu.Unlock()
	size := 0
	for i := 0; l.lowered > 0 && i < len(ops); i++ {
		size += ops[i].size()
		if size > max(l.lowered, l.answered) && i > 0 {
			return ops[:i]
		}
	}
	return ops
}

func (l *readLimit) recordReply(size int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.answered = max(l.answered, size)
}

// recordLoss records that a connection has ended during a request. If the size was not the cause, reads only take more requests.
func (l *readLimit) recordLoss(size int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if size > max(l.answered, minReadBytes) {
		l.lowered = max(size/4, minReadBytes) // a large step, because each failure costs a reconnect
	}
}
