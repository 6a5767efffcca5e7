package etcdserver

import (
	"fmt"
	"net"
	"reflect"
	"slices"
	"sync"
)

// A trackingListener can close the connections that it has accepted. etcd cannot: it has no reference to a connection
// until the first bytes identify the protocol, but its shutdown waits for those bytes.
type trackingListener struct {
	*net.TCPListener

	mu           sync.Mutex
	conns        []*net.TCPConn
	disconnected bool
}

// trackConnections inserts a trackingListener beneath the wrappers of one of etcd's listeners, which must not be in use
// yet. It needs reflection because embed.Config accepts no listener. A proxy would distort the benchmarks.
func trackConnections(outer net.Listener) (*trackingListener, error) {
	for wrapper := reflect.Indirect(reflect.ValueOf(outer)); wrapper.Kind() == reflect.Struct; {
		field := wrapper.FieldByName("Listener")
		if !field.CanSet() || field.Type() != reflect.TypeFor[net.Listener]() {
			break
		}
		if tcp, ok := field.Interface().(*net.TCPListener); ok {
			l := &trackingListener{TCPListener: tcp}
			field.Set(reflect.ValueOf(l))
			return l, nil
		}
		wrapper = reflect.Indirect(field.Elem())
	}
	return nil, fmt.Errorf("unsupported version of etcd: %T does not wrap a TCP listener", outer)
}

// Accept implements net.Listener. etcd requires a *net.TCPConn, so no wrapper can report when a connection is closed.
// Instead, Accept drops the closed connections whenever the list is full.
func (l *trackingListener) Accept() (net.Conn, error) {
	conn, err := l.AcceptTCP()
	if err != nil {
		return nil, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.disconnected {
		_ = conn.Close()
		return nil, net.ErrClosed
	}
	if len(l.conns) == cap(l.conns) {
		l.conns = slices.DeleteFunc(l.conns, isClosed)
	}
	l.conns = append(l.conns, conn)
	return conn, nil
}

func isClosed(conn *net.TCPConn) bool {
	raw, err := conn.SyscallConn()
	return err != nil || raw.Control(func(uintptr) {}) != nil
}

// disconnect closes every accepted connection, and refuses new ones.
func (l *trackingListener) disconnect() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, conn := range l.conns {
		_ = conn.Close() // fails if etcd has closed it
	}
	l.conns, l.disconnected = nil, true
}
