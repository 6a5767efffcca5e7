package etcdserver

import (
	"context"
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/storage/mvcc"
)

// compactionStep is how many revisions are removed at once. etcd's own step is for servers that many
// wait for: a start after a long history would take minutes with it.
const compactionStep = 10000

// forgetPast removes the history of earlier runs, which nobody watches any more, and returns its
// space. Runs that are too short for a compaction would add up. If there was so much that the server
// refused to write, it writes again.
func (s *Server) forgetPast(ctx context.Context) error {
	server := s.etcd.Server
	_, err := server.Compact(ctx, &pb.CompactionRequest{Revision: server.KV().Rev(), Physical: true})
	if err != nil && !errors.Is(err, mvcc.ErrCompacted) {
		return fmt.Errorf("compact old revisions: %w", err)
	}
	full := slices.DeleteFunc(server.Alarms(), func(a *pb.AlarmMember) bool { return a.Alarm != pb.AlarmType_NOSPACE })
	// The size in use can be that of before the compaction for a moment.
	if data := server.Backend(); len(full) > 0 || data.SizeInUse() < data.Size()/2 { // there is little to copy
		if err := data.Defrag(); err != nil {
			return fmt.Errorf("defragment the database: %w", err)
		}
	}
	for _, alarm := range full {
		_, err := server.Alarm(ctx, &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, MemberID: alarm.MemberID, Alarm: alarm.Alarm})
		if err != nil {
			return fmt.Errorf("clear the NOSPACE alarm: %w", err)
		}
	}
	return nil
}
