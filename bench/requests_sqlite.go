package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"os"

	"github.com/lockctl/lockctl/bench/internal/report"
)

// Names of the counts that replace the requests on SQLite, which has no server.
const (
	commitsToLock   = "commits to lock"
	commitsToUnlock = "commits to unlock"
)

// onSQLite is like onLeaseStore for a single client, but counts the commits per cycle.
func onSQLite(dial storeDial) openFunc {
	return func(ctx context.Context, env benchEnv) (runner, error) {
		r, err := onLeaseStore(dial)(ctx, env)
		if err != nil {
			return nil, err
		}
		c := r.(*clientSet)
		var readErr error
		lock, unlock, err := countPerCycle(ctx, c.cycles[0], func() int {
			// SQLite does not lock this file. Closing the database file here would release the process's locks on it.
			wal, err := os.ReadFile(env.backend.(*leaseBackend).file + "-wal")
			readErr = errors.Join(readErr, err)
			return countCommits(wal)
		})
		if err := errors.Join(err, readErr); err != nil {
			return nil, errors.Join(err, c.close())
		}
		c.roundTrips = []report.Count{{Name: commitsToLock, Value: lock}, {Name: commitsToUnlock, Value: unlock}}
		return c, nil
	}
}

// countCommits returns the number of transactions in a write-ahead log. The log starts over after a checkpoint, which
// spoils one sample of countPerCycle.
func countCommits(wal []byte) (commits int) {
	const headerSize, frameHeaderSize = 32, 24
	if len(wal) < headerSize {
		return 0
	}
	frameSize, salt := frameHeaderSize+int(binary.BigEndian.Uint32(wal[8:])), wal[16:24]
	// Frames with another salt are left over from before a checkpoint.
	for frame := wal[headerSize:]; len(frame) >= frameSize && bytes.Equal(frame[8:16], salt); frame = frame[frameSize:] {
		if binary.BigEndian.Uint32(frame[4:]) != 0 { // only a transaction's last frame has the size of the database
			commits++
		}
	}
	return commits
}
