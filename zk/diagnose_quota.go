package zk

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/zk/internal/wire"
)

const (
	// The quota of a node is stored in two children of the same path under quotaRoot.
	quotaRoot   = "/zookeeper/quota"
	quotaLimits = "zookeeper_limits"
	quotaStats  = "zookeeper_stats"

	entryBytes = 256 // the approximate size of a lock's entry
)

// A quota is one limit on a node and its descendants.
type quota struct {
	node        string
	unit        string // "nodes" or "bytes"
	used, limit int64
	needed      int64 // for one more entry
	hard        bool
}

// checkQuotas checks the quotas that cover the root or a part of it.
func (z *zkSession) checkQuotas(ctx context.Context, r *checkup.Report) {
	quotas, err := z.quotasBelow(ctx, z.root)
	// The server applies only the nearest quota.
	for node := z.root; err == nil && node != "/" && !slices.ContainsFunc(quotas, func(q quota) bool { return q.node == node }); {
		node = path.Dir(node)
		var more []quota
		more, err = z.quotasOf(ctx, node)
		quotas = append(quotas, more...)
	}
	switch {
	case errors.Is(err, driver.ErrDenied):
		r.Unverified(checkup.Quota, "run listquota in zkCli as an administrator", "the server does not reveal its quotas: %v", err)
	case err != nil:
		r.Unknown(checkup.Quota, err, "")
	case len(quotas) == 0:
		r.OK(checkup.Quota, "no quota covers %s", z.root)
	}
	for _, q := range quotas {
		z.checkQuota(ctx, r, q)
	}
}

func (z *zkSession) checkQuota(ctx context.Context, r *checkup.Report, q quota) {
	remedy := fmt.Sprintf("remove unused objects, or raise the quota of %s with zkCli's setquota", q.node)
	usage := fmt.Sprintf("%s has %d of %d %s", q.node, q.used, q.limit, q.unit)
	switch reached := q.used+q.needed > q.limit; {
	case !q.hard && reached:
		r.Add(checkup.Quota, checkup.Warning, remedy, "%s, and has reached its soft quota, which the server only logs", usage)
	case reached && z.ignoresQuota(ctx, q.node):
		r.Add(checkup.Quota, checkup.Warning, remedy, "%s; the server will refuse new locks there once enforceQuota is enabled", usage)
	case reached:
		r.Add(checkup.Quota, checkup.Critical, remedy, "%s, so its hard quota refuses new locks and values", usage)
	case q.hard && q.used >= q.limit-q.limit/5:
		r.Add(checkup.Quota, checkup.Warning, remedy, "%s, and its hard quota will refuse new locks and values at that limit", usage)
	default:
		r.OK(checkup.Quota, "%s", usage)
	}
}

// ignoresQuota reports whether the server would create an entry under a node. The last operation always aborts the transaction.
func (z *zkSession) ignoresQuota(ctx context.Context, node string) bool {
	if strings.HasPrefix(z.root, node+"/") { // the client may have no access to an ancestor
		node = z.root
	}
	probe := node + "/Quota" // space names are lowercase
	_, err := z.multi(ctx, []any{
		&gozk.CreateRequest{Path: probe, Data: make([]byte, entryBytes), Acl: gozk.WorldACL(gozk.PermAll)},
		&gozk.CheckVersionRequest{Path: probe, Version: 1},
	})
	return errors.Is(err, gozk.ErrBadVersion)
}

// quotasBelow returns the quotas of a node and its descendants.
func (z *zkSession) quotasBelow(ctx context.Context, node string) (quotas []quota, _ error) {
	list, err := z.children(ctx, quotaRoot+node)
	for _, name := range list.Names {
		var more []quota
		switch name {
		case quotaStats:
		case quotaLimits:
			more, err = z.quotasOf(ctx, node)
		default:
			more, err = z.quotasBelow(ctx, node+"/"+name)
		}
		quotas = append(quotas, more...)
		if err != nil {
			break
		}
	}
	return quotas, ignoreNoNode(err)
}

// quotasOf returns the quotas of a node. A hard limit replaces the soft one of the same unit.
func (z *zkSession) quotasOf(ctx context.Context, node string) (quotas []quota, _ error) {
	var stats wire.Node
	limits, err := z.get(ctx, path.Join(quotaRoot, node, quotaLimits))
	if err == nil {
		stats, err = z.get(ctx, path.Join(quotaRoot, node, quotaStats))
	}
	if err != nil {
		return nil, ignoreNoNode(err)
	}
	add := func(unit, field, hardField string, needed int64) {
		q := quota{node: node, unit: unit, used: quotaField(stats.Data, field), limit: quotaField(limits.Data, hardField), needed: needed}
		q.hard = q.limit >= 0
		if !q.hard {
			q.limit = quotaField(limits.Data, field)
		}
		if q.limit >= 0 {
			quotas = append(quotas, q)
		}
	}
	add("nodes", "count", "countHardLimit", 1)
	add("bytes", "bytes", "byteHardLimit", entryBytes)
	return quotas, nil
}

// quotaField returns a number from text such as "count=-1,bytes=-1=;byteHardLimit=-1;countHardLimit=3", or -1.
func quotaField(text []byte, name string) int64 {
	value := int64(-1)
	for pair := range strings.FieldsFuncSeq(string(text), func(r rune) bool { return r == ',' || r == ';' }) {
		if digits, ok := strings.CutPrefix(pair, name+"="); ok {
			if n, err := strconv.ParseInt(strings.TrimSuffix(digits, "="), 10, 64); err == nil {
				value = n
			}
		}
	}
	return value
}
