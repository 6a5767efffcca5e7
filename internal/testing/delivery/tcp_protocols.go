package delivery

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
)

// Redis is the Protocol of Redis. Every script counts as a write, and other commands bypass the gate.
func Redis(client *bufio.Reader) func() (Frame, error) {
	return func() (f Frame, err error) {
		length := func() (int, error) { // parses "*3\r\n" or "$5\r\n"
			line, err := client.ReadString('\n')
			if err != nil {
				return 0, err
			}
			f.data = append(f.data, line...)
			return strconv.Atoi(strings.TrimSpace(line[1:]))
		}
		args, err := length()
		if err != nil {
			return f, err
		}
		command := ""
		for i := range args {
			n, err := length()
			if err != nil {
				return f, err
			}
			arg, err := f.read(client, n+len("\r\n"))
			if err != nil {
				return f, err
			}
			if i == 0 {
				command = strings.ToUpper(string(arg[:n]))
			}
		}
		if command == "EVAL" || command == "EVALSHA" {
			f.name, f.write = "EVAL", true // the choice depends on the server's script cache
		}
		f.setup = command == "HELLO" || command == "AUTH" || command == "SELECT"
		return f, nil
	}
}

// PostgreSQL is the Protocol of PostgreSQL. A request is a simple query, or all messages up to a Sync
// if they execute a statement.
func PostgreSQL(client *bufio.Reader) func() (Frame, error) {
	started, statements := false, map[string]string{}
	body := func(f *Frame) ([]byte, error) {
		length, err := f.read(client, 4)
		if err != nil {
			return nil, err
		}
		return f.read(client, int(binary.BigEndian.Uint32(length))-len(length))
	}
	return func() (f Frame, err error) {
		if !started {
			const majorVersion = "\x00\x03" // otherwise the message asks for TLS or cancels a query
			message, err := body(&f)
			started = strings.HasPrefix(string(message), majorVersion)
			f.setup = started
			return f, err
		}
		for sql := ""; ; {
			kind, err := f.read(client, 1)
			if err != nil {
				return f, err
			}
			message, err := body(&f)
			if err != nil {
				return f, err
			}
			first, rest, _ := strings.Cut(string(message), "\x00")
			second, _, _ := strings.Cut(rest, "\x00")
			switch kind[0] {
			case 'P': // Parse: name, query
				statements[first] = second
			case 'B': // Bind: portal, name
				sql = statements[second]
			case 'Q': // Query
				return f.withStatement(first), nil
			case 'S': // Sync
				return f.withStatement(sql), nil
			case 'X': // Terminate
				return f, nil
			}
		}
	}
}

// MySQL is the Protocol of MySQL and MariaDB, for clients that interpolate their parameters.
func MySQL(client *bufio.Reader) func() (Frame, error) {
	const comQuery, comPrepare = 0x03, 0x16
	return func() (f Frame, err error) {
		header, err := f.read(client, 4)
		if err != nil {
			return f, err
		}
		payload, err := f.read(client, int(binary.LittleEndian.Uint32(header)&0xffffff))
		switch sequence := header[3]; {
		case err != nil:
			return f, err
		case sequence != 0 || len(payload) == 0: // the handshake, which the server starts
			f.setup = true
		case payload[0] == comQuery:
			return f.withStatement(string(payload[1:])), nil
		case payload[0] == comPrepare:
			return f, fmt.Errorf("prepared statements would bypass the gate: %q", payload[1:])
		}
		return f, nil
	}
}

// read appends the next n bytes to the frame, and returns them.
func (f *Frame) read(r io.Reader, n int) ([]byte, error) {
	if n < 0 || n > 1<<20 { // Dial probes a slow server with other protocols
		return nil, fmt.Errorf("implausible length %d", n)
	}
	data := make([]byte, n)
	_, err := io.ReadFull(r, data)
	f.data = append(f.data, data...)
	return data, err
}

var sqlVerb = regexp.MustCompile(`\b(INSERT|UPDATE|DELETE|SELECT)\b`)

// withStatement classifies a frame by the first verb of the SQL statement that it executes.
func (f Frame) withStatement(sql string) Frame {
	f.name = sqlVerb.FindString(sql)
	f.write, f.setup = f.name != "" && f.name != "SELECT", f.name == ""
	return f
}
