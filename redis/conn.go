package redis

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"time"
)

// A conn is a connection to one server, for one request at a time.
type conn struct {
	net.Conn
	replies *bufio.Reader
	memory  []byte      // of the last request
	spent   bool        // it is of no more use
	used    time.Time   // when it was last of use
	quiet   func() bool // whether there is nothing to read, not even that the server has closed it
}

func newConn(c net.Conn) *conn {
	below := c
	if secure, ok := c.(interface{ NetConn() net.Conn }); ok { // TLS
		below = secure.NetConn()
	}
	return &conn{Conn: c, replies: bufio.NewReader(c), quiet: quietness(below)}
}

// A replyError is what a server answers to a request that it refuses.
type replyError string

func (e replyError) Error() string { return string(e) }

// RedisError makes it a redis.Error.
func (replyError) RedisError() {}

// neverBlocks is how many bytes any socket takes at once, when all that was sent before has been answered.
const neverBlocks = 2048

// ask sends a request and reads the reply, in the goroutine of the caller. It returns as soon as the
// context ends.
func (c *conn) ask(ctx context.Context, request []string) (any, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	c.memory = appendRequest(c.memory[:0], request)
	var reply any
	var err error
	short := len(c.memory) <= neverBlocks
	if short { // the server works on it while the context is attended to
		_, err = c.Write(c.memory)
	}
	stop := context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Unix(1, 0)) }) // it fails if that is closed
	if !short {
		_, err = c.Write(c.memory)
	}
	if err == nil {
		reply, err = readReply(c.replies, 0)
	}
	refused := replyError("")
	broken := err != nil && !errors.As(err, &refused)
	c.spent = broken
	if !stop() {
		c.spent = true // it has a deadline, or is about to
		if broken {
			err = ctx.Err()
		}
	}
	return reply, err
}

// appendRequest encodes a request: an array of texts.
func appendRequest(b []byte, request []string) []byte {
	head := func(kind byte, n int) {
		b = append(strconv.AppendInt(append(b, kind), int64(n), 10), "\r\n"...)
	}
	head('*', len(request))
	for _, text := range request {
		head('$', len(text))
		b = append(append(b, text...), "\r\n"...)
	}
	return b
}

// What replies to the scripts of this package stay far below.
const (
	longestReply = 1 << 20 // of a text or an array
	deepestReply = 4
)

// readReply reads a text, an int64, nil, or an array of those.
func readReply(r *bufio.Reader, depth int) (any, error) {
	line, err := r.ReadSlice('\n')
	if err != nil {
		return nil, err
	}
	if len(line) < 3 || line[len(line)-2] != '\r' {
		return nil, fmt.Errorf("not an answer of Redis: %.60q", line)
	}
	kind, text := line[0], line[1:len(line)-2]
	switch {
	case kind == '+':
		return string(text), nil
	case kind == '-' && depth == 0:
		return nil, replyError(text)
	}
	n, err := strconv.ParseInt(string(text), 10, 64)
	switch {
	case err == nil && kind == ':':
		return n, nil
	case err != nil || kind != '$' && kind != '*' || n < -1 || n > longestReply || depth == deepestReply:
		return nil, fmt.Errorf("not an answer of Redis: %.60q", line)
	case n == -1:
		return nil, nil
	case kind == '$':
		body := make([]byte, n+2)
		if _, err := io.ReadFull(r, body); err != nil {
			return nil, err
		}
		return string(body[:n]), nil
	}
	all := make([]any, 0, min(n, 16))
	for range n {
		one, err := readReply(r, depth+1)
		if err != nil {
			return nil, err
		}
		all = append(all, one)
	}
	return all, nil
}
