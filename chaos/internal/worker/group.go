package worker

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/recipes"
)

// RoundSize is the number of members in a round of a double barrier. It is lower than the number of workers,
// so that some workers arrive late.
const RoundSize = 2

// crossBarrier enters a double barrier, works and leaves it.
func (l *loop) crossBarrier(ctx context.Context, b *recipes.DoubleBarrier) {
	l.pause(ctx, minPause, maxPause)
	e, waitCtx, cancel := l.begin(ctx, history.Event{Kind: history.Round, Name: b.Name(), N: 1})
	defer cancel()
	crossing, err := b.Enter(waitCtx)
	if err != nil {
		l.recordFailure(ctx, e, err)
		return
	}
	defer l.recordGrant(crossing.Context(), e)()
	l.work(crossing.Context())
	l.release(e, crossing.Leave)
}

// How long a member stays in a group, and how often it reads the member list.
const (
	minGroupTime    = 500 * time.Millisecond
	maxGroupTime    = 3 * time.Second
	maxReadInterval = 500 * time.Millisecond
)

// joinGroup joins a group, reads its members repeatedly, and leaves.
func (l *loop) joinGroup(ctx context.Context, g *recipes.Group) {
	e, waitCtx, cancel := l.begin(ctx, history.Event{Kind: history.Group, Name: g.Name()})
	defer cancel()
	e.ID = fmt.Sprintf("%s/%d", l.config.Proc, e.Op)
	member, err := g.Join(waitCtx, e.ID)
	if err != nil {
		l.recordFailure(ctx, e, err)
		return
	}
	defer l.recordGrant(member.Context(), e)()
	memberCtx, leave := context.WithTimeout(member.Context(), minGroupTime+time.Duration(l.rand.Int64N(int64(maxGroupTime-minGroupTime))))
	defer leave()
	defer context.AfterFunc(ctx, leave)()
	for memberCtx.Err() == nil {
		l.readMembers(ctx, g)
		l.pause(memberCtx, maxReadInterval/10, maxReadInterval)
	}
	l.release(e, member.Leave)
}

// readMembers records a group's current members.
func (l *loop) readMembers(ctx context.Context, g *recipes.Group) {
	e := history.Event{Loop: l.name, Op: l.ops.Add(1), Type: history.Called, Kind: history.GroupRead, Name: g.Name()}
	l.log.Add(e)
	ctx, cancel := l.limitWait(ctx, takeTimeout)
	defer cancel()
	members, err := g.Members(ctx)
	for _, m := range members {
		var id string
		if json.Unmarshal(m.Meta, &id) == nil { // skip members with malformed metadata
			e.IDs = append(e.IDs, id)
		}
	}
	if err != nil {
		l.recordFailure(ctx, e, err)
		return
	}
	e.Type = history.Granted
	l.log.Add(e)
}
