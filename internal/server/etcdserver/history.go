package etcdserver

import (
	"context"
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/storage/mvcc"
)

// compactionBatchLimit is the number of revisions to delete per batch. etcd's default favors the latency of
// concurrent clients, and would make startup take minutes after a long run.
const compactionBatchLimit = 10000

// compactAtStartup deletes the revisions of earlier runs, which no watch needs anymore, and reclaims their space.
// Otherwise, revisions would accumulate over runs that are too short for a periodic compaction. It also clears any
// NOSPACE alarm, so that a server that exceeded its quota accepts writes again.
func (s *Server) compactAtStartup(ctx context.Context) error {
	server := s.etcd.Server
	_, err := server.Compact(ctx, &pb.CompactionRequest{Revision: server.KV().Rev(), Physical: true})
	if err != nil && !errors.Is(err, mvcc.ErrCompacted) {
		return fmt.Errorf("compact old revisions: %w", err)
	}
	noSpaceAlarms := slices.DeleteFunc(server.Alarms(), func(a *pb.AlarmMember) bool { return a.Alarm != pb.AlarmType_NOSPACE })
	// Defragment if there is little live data to copy. After an alarm, always do so: SizeInUse can lag the compaction.
	if data := server.Backend(); len(noSpaceAlarms) > 0 || data.SizeInUse() < data.Size()/2 {
		if err := data.Defrag(); err != nil {
			return fmt.Errorf("defragment the database: %w", err)
		}
	}
	for _, alarm := range noSpaceAlarms {
		_, err := server.Alarm(ctx, &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, MemberID: alarm.MemberID, Alarm: alarm.Alarm})
		if err != nil {
			return fmt.Errorf("clear the NOSPACE alarm: %w", err)
		}
	}
	return nil
}
