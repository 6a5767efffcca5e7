package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
)

// An apiConn is one keep-alive HTTP connection. It needs much less CPU time than an http.Client, whose cost would hide
// the difference between two servers on the same machine.
type apiConn struct {
	net.Conn
	replies *bufio.Reader
	headers string
}

// dialAPI connects to addr. The connection is closed when ctx is canceled, which also cancels its request.
func dialAPI(ctx context.Context, addr, secret string) (*apiConn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { conn.Close() })
	headers := "Host: " + addr + "\r\nContent-Type: application/json\r\n"
	if secret != "" {
		headers += "Authorization: Bearer " + secret + "\r\n"
	}
	return &apiConn{conn, bufio.NewReader(conn), headers}, nil
}

// post sends a JSON body, and decodes the response into reply unless reply is nil. Any status but 200 is an error.
func (c *apiConn) post(path, body string, reply any) error {
	if _, err := fmt.Fprintf(c, "POST %s HTTP/1.1\r\n%sContent-Length: %d\r\n\r\n%s", path, c.headers, len(body), body); err != nil {
		return err
	}
	response, err := http.ReadResponse(c.replies, nil)
	if err != nil {
		return fmt.Errorf("post %s: %w", path, err)
	}
	defer response.Body.Close()
	data, err := io.ReadAll(response.Body)
	switch {
	case response.StatusCode != http.StatusOK:
		return fmt.Errorf("post %s: %s: %s", path, response.Status, data)
	case err != nil || reply == nil:
		return err
	}
	return json.Unmarshal(data, reply)
}
