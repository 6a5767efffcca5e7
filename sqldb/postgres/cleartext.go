package postgres

import (
	"bytes"
	"errors"
	"io"
	"net"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
)

var errClearText = errors.New("would send the password in clear text, as the server has requested: " +
	"add sslmode=verify-full, or sslmode=disable if you trust the network")

// protectPassword keeps pgx from sending the password itself to a remote server without TLS, unless TLS is turned off. By default, pgx
// falls back to a connection without TLS, on which the server chooses the login method. SCRAM and MD5 remain possible.
func protectPassword(config *pgconn.Config, isRemote func(server string) bool) {
	triesTLS := config.TLSConfig != nil || slices.ContainsFunc(config.Fallbacks, func(f *pgconn.FallbackConfig) bool { return f.TLSConfig != nil })
	login, err := (&pgproto3.PasswordMessage{Password: config.Password}).Encode(nil)
	if !triesTLS || config.Password == "" || err != nil { // pgx cannot encode it either
		return
	}
	build := config.BuildFrontend
	config.BuildFrontend = func(r io.Reader, w io.Writer) *pgproto3.Frontend {
		if conn, plain := w.(*net.TCPConn); plain && isRemote(conn.RemoteAddr().String()) {
			w = loginFilter{conn, login}
		}
		return build(r, w)
	}
}

// A loginFilter refuses to write one message. The oldest supported version of pgx has no setting for the allowed login methods.
type loginFilter struct {
	io.Writer
	login []byte
}

func (f loginFilter) Write(message []byte) (int, error) {
	if bytes.Equal(message, f.login) {
		return 0, errClearText
	}
	return f.Writer.Write(message)
}
