package etcd

import (
	"context"
	"slices"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// Before 3.4.42, 3.5.28 and 3.6.9, etcd does not check the permissions of nested transactions. Every transaction therefore
// gets top-level guards that have no effect, but need the same permissions as its nested operations.
//
// etcd limits the longest of a transaction's three lists, and authorizes all of them. The guards of reads are comparisons, and
// those of writes are in the Else branch, so that they rarely count toward that limit.

// An authorizedAPI guards nested transactions, and adds the permissions that a request needs to a denial.
type authorizedAPI struct {
	etcdAPI
	root string
}

// Get implements clientv3.KV.
func (a authorizedAPI) Get(ctx context.Context, key string, opts ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	resp, err := a.etcdAPI.Get(ctx, key, opts...)
	return resp, explainDenied(err, a.root, clientv3.OpGet(key))
}

// Delete implements clientv3.KV.
func (a authorizedAPI) Delete(ctx context.Context, key string, opts ...clientv3.OpOption) (*clientv3.DeleteResponse, error) {
	resp, err := a.etcdAPI.Delete(ctx, key, opts...)
	return resp, explainDenied(err, a.root, clientv3.OpDelete(key))
}

// Do implements clientv3.KV.
func (a authorizedAPI) Do(ctx context.Context, op clientv3.Op) (clientv3.OpResponse, error) {
	if !op.IsTxn() {
		resp, err := a.etcdAPI.Do(ctx, op)
		return resp, explainDenied(err, a.root, op)
	}
	conditions, then, otherwise := op.Txn()
	resp, err := a.Txn(ctx).If(conditions...).Then(then...).Else(otherwise...).Commit()
	return resp.OpResponse(), err
}

// Txn implements clientv3.KV.
func (a authorizedAPI) Txn(ctx context.Context) clientv3.Txn {
	return &authorizedTxn{inner: a.etcdAPI.Txn(ctx), root: a.root}
}

// An authorizedTxn collects a transaction, and adds the guards when it is committed.
type authorizedTxn struct {
	inner           clientv3.Txn
	root            string
	conditions      []clientv3.Cmp
	then, otherwise []clientv3.Op
}

// If implements clientv3.Txn.
func (t *authorizedTxn) If(conditions ...clientv3.Cmp) clientv3.Txn {
	t.conditions = conditions
	return t
}

// Then implements clientv3.Txn.
func (t *authorizedTxn) Then(ops ...clientv3.Op) clientv3.Txn {
	t.then = ops
	return t
}

// Else implements clientv3.Txn.
func (t *authorizedTxn) Else(ops ...clientv3.Op) clientv3.Txn {
	t.otherwise = ops
	return t
}

// Commit implements clientv3.Txn. If the Else branch runs, the replies to its guards follow the caller's.
func (t *authorizedTxn) Commit() (*clientv3.TxnResponse, error) {
	var nested accesses
	for _, branch := range [][]clientv3.Op{t.then, t.otherwise} {
		for i := range branch {
			if branch[i].IsTxn() {
				nested.add(branch[i])
			}
		}
	}
	conditions, otherwise := slices.Clip(t.conditions), slices.Clip(t.otherwise)
	for _, key := range guardKeys(nested.reads) {
		conditions = append(conditions, clientv3.Compare(clientv3.Version(key), ">", -1))
	}
	for _, key := range guardKeys(nested.writes) {
		otherwise = append(otherwise, clientv3.OpDelete(key))
	}
	resp, err := t.inner.If(conditions...).Then(t.then...).Else(otherwise...).Commit()
	return resp, explainDenied(err, t.root, clientv3.OpTxn(t.conditions, t.then, t.otherwise))
}

// accesses lists the keys that operations read and write. A range appears as its first key.
type accesses struct{ reads, writes []string }

func (a *accesses) add(ops ...clientv3.Op) {
	for _, op := range ops {
		switch {
		case op.IsTxn():
			conditions, then, otherwise := op.Txn()
			for i := range conditions {
				a.reads = append(a.reads, string(conditions[i].KeyBytes()))
			}
			a.add(then...)
			a.add(otherwise...)
		case op.IsGet():
			a.reads = append(a.reads, string(op.KeyBytes()))
		default:
			a.writes = append(a.writes, string(op.KeyBytes()))
		}
	}
}

// guardKeys returns one key for each directory among keys, which it sorts. A permission for a prefix covers that key only if it
// covers all of the directory's keys in the list. The key ends with a zero byte, so it never exists.
func guardKeys(keys []string) (guards []string) {
	slices.Sort(keys)
	for len(keys) > 0 {
		common, dir := keys[0], directory(keys[0])
		for ; len(keys) > 0 && directory(keys[0]) == dir; keys = keys[1:] {
			for !strings.HasPrefix(keys[0], common) {
				common = common[:len(common)-1]
			}
		}
		guards = append(guards, common+"\x00")
	}
	return guards
}

// directory returns key up to and including its last slash.
func directory(key string) string { return key[:strings.LastIndex(key, "/")+1] }
