package main

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/zk"
)

var (
	// ErrNotHeld is returned when a write is rejected because the lock was lost or released.
	ErrNotHeld = errors.New("rejected: the lock is not held")
	// ErrStale is returned when a request is rejected because a later holder has presented a
	// larger fencing token. The caller has lost the lock.
	ErrStale = errors.New("rejected: stale fencing token")
)

// WriteHeld writes a znode only if the lock is still held. The znode must be in the same
// ZooKeeper ensemble as the lock.
//
// version is the data version that the caller read under the lock, or -1 to match any version.
// If another client has written the znode without acquiring the lock, the versions differ and
// WriteHeld returns gozk.ErrBadVersion.
func WriteHeld(conn *gozk.Conn, hold *recipes.Hold, path, value string, version int32) error {
	guard, err := zk.Guard(hold)
	if err != nil {
		return err
	}
	responses, err := conn.Multi(guard, &gozk.SetDataRequest{Path: path, Data: []byte(value), Version: version})
	if len(responses) > 0 && errors.Is(responses[0].Error, gozk.ErrNoNode) { // the guard failed
		err = ErrNotHeld
	}
	if err != nil {
		return fmt.Errorf("write znode %s: %w", path, err)
	}
	return nil
}

// Write writes a znode unless it contains a larger fencing token. The token is stored in front
// of the value. The lock can be in any store.
func Write(conn *gozk.Conn, token uint64, path, value string) error {
	_, err := fenced(conn, token, path, func(string) string { return value })
	if err != nil {
		return fmt.Errorf("write znode %s with token %d: %w", path, token, err)
	}
	return nil
}

// Read returns a znode's value. It also stores the token, which fences out all earlier holders.
// The value therefore stays current until the caller or a later holder writes it.
func Read(conn *gozk.Conn, token uint64, path string) (string, error) {
	value, err := fenced(conn, token, path, func(old string) string { return old })
	if err != nil {
		return "", fmt.Errorf("read znode %s with token %d: %w", path, token, err)
	}
	return value, nil
}

// fenced replaces the value and stores the token, or returns ErrStale if a larger token is
// stored. The write is conditional on the version at which the token was read.
//
// The znode must exist and must never be deleted, because deleting it would discard the token
// and reset the version.
func fenced(conn *gozk.Conn, token uint64, path string, change func(old string) string) (string, error) {
	for {
		data, stat, err := conn.Get(path)
		if err != nil {
			return "", err
		}
		seen, old, err := decode(data)
		if err != nil {
			return "", err
		}
		if seen > token {
			return "", ErrStale
		}
		value := change(old)
		_, err = conn.Set(path, encode(token, value), stat.Version)
		if !errors.Is(err, gozk.ErrBadVersion) {
			return value, err
		}
		if _, err := conn.Sync(path); err != nil { // the server may be lagging
			return "", err
		}
	}
}

// encode returns the stored form of a token and a value.
func encode(token uint64, value string) []byte { return fmt.Appendf(nil, "%d\n%s", token, value) }

// decode is the inverse of encode. It returns zero values for a new, empty znode.
func decode(data []byte) (token uint64, value string, err error) {
	if len(data) == 0 {
		return 0, "", nil
	}
	first, value, _ := strings.Cut(string(data), "\n")
	token, err = strconv.ParseUint(first, 10, 63)
	if err != nil {
		return 0, "", fmt.Errorf("data does not start with a token: %w", err)
	}
	return token, value, nil
}
