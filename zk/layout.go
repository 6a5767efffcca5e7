package zk

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/recipes/driver"
)

// space is the node that has the queues of a space; that of "" is the root.
func (s *store) space(name string) string {
	if name == "" {
		return s.opts.Root
	}
	return s.opts.Root + "/" + name
}

// dir is the path of a queue's node.
func (s *store) dir(q driver.Queue) (string, error) {
	if q.Raw == "" {
		return s.opts.Root + "/" + q.Space + "/" + driver.Escape(q.Name), nil
	}
	if problem := pathProblem(q.Raw); problem != "" {
		return "", invalid("MutexOptions.Path", problem)
	}
	return q.Raw, nil
}

// pathProblem says what is wrong with a path that a user gave, or "".
func pathProblem(path string) string {
	if !strings.HasPrefix(path, "/") || path == "/" {
		return `must begin with "/" followed by a name`
	}
	for element := range strings.SplitSeq(path[1:], "/") {
		if element == "" || element == "." || element == ".." {
			return fmt.Sprintf("has an invalid path element %q", element)
		}
	}
	if strings.ContainsFunc(path, func(r rune) bool {
		return unicode.IsControl(r) || r >= 0xd800 && r <= 0xf8ff || r >= 0xfff0 && r <= 0xffff
	}) {
		return "contains a character that ZooKeeper does not allow"
	}
	return ""
}

// queuesOf picks the queues in scope from among the children of a space. Children
// that are not an escaped name are not ours.
func queuesOf(children []string, space string, scope driver.Scope) []driver.Queue {
	var queues []driver.Queue
	for _, element := range children {
		name, err := driver.Unescape(element)
		if q := (driver.Queue{Space: space, Name: name}); err == nil && scope.Has(q) {
			queues = append(queues, q)
		}
	}
	return queues
}

// makeDir makes the node of a queue, and those above it that are missing. The
// queue's own is a container, which the server removes some time after it became
// empty. From the bottom up: whoever may use a root need not have the right to
// make it.
func (s *store) makeDir(ctx context.Context, z *zkSession, dir string) error {
	return s.makeNode(ctx, z, dir, gozk.FlagContainer)
}

func (s *store) makeNode(ctx context.Context, z *zkSession, node string, flag int32) error {
	err := z.create(ctx, node, flag, s.opts.ACL)
	if errors.Is(err, gozk.ErrNoNode) && node != "/" {
		if err = s.makeNode(ctx, z, path.Dir(node), gozk.FlagPersistent); err == nil {
			err = z.create(ctx, node, flag, s.opts.ACL)
		}
	}
	return err
}

// marker stands in front of the sequence number of a node that Curator, the Go
// client or this package made; kazooMarker, of one that kazoo made; valueMarker,
// of the value of a register.
const (
	marker      = "-lock-"
	kazooMarker = "__lock__"
	valueMarker = "-value-"
)

// newPrefix returns a new node name up to its sequence number, in Curator's form.
// It is unique, so that a node can be found again whose number was not learned.
func newPrefix() string { return newName(marker) }

func newName(marker string) string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // never fails
	b[6], b[8] = b[6]&0x0f|0x40, b[8]&0x3f|0x80
	return fmt.Sprintf("_c_%x-%x-%x-%x-%x%s", b[:4], b[4:6], b[6:8], b[8:10], b[10:], marker)
}

// A contender is a child of a lock's node that stands in the queue.
type contender struct {
	name  string
	seq   int
	czxid int64 // 0 until it is needed
}

// sequence returns the number at the end of a contender's name, or of the value's name in a
// register. Other children of the node are none of our business. A server before 3.6 counts past the
// greatest number into the negative ones, and pads those to ten characters with the sign.
func sequence(name string, register bool) (seq int, ok bool) {
	var digits string
	if register {
		digits, ok = cutLast(name, valueMarker)
	} else if digits, ok = cutLast(name, marker); !ok {
		digits, ok = cutLast(name, kazooMarker)
	}
	digits, negative := strings.CutPrefix(digits, "-")
	width := len(digits) == 10 || negative && len(digits) == 9
	if !ok || !width || strings.Trim(digits, "0123456789") != "" {
		return 0, false
	}
	seq, err := strconv.Atoi(digits)
	if err != nil {
		return 0, false
	}
	if negative {
		seq = -seq
	}
	return seq, true
}

func cutLast(s, sep string) (after string, ok bool) {
	i := strings.LastIndex(s, sep)
	if i < 0 {
		return "", false
	}
	return s[i+len(sep):], true
}

// contenders picks those who stand in the queue, or a register's value, from among the children, in
// the order of their numbers.
func contenders(children []string, register bool) []contender {
	queue := make([]contender, 0, len(children))
	for _, name := range children {
		if seq, ok := sequence(name, register); ok {
			queue = append(queue, contender{name: name, seq: seq})
		}
	}
	slices.SortFunc(queue, func(a, b contender) int {
		if a.seq != b.seq {
			return cmp.Compare(a.seq, b.seq)
		}
		return strings.Compare(a.name, b.name)
	})
	return queue
}

// ambiguous reports whether the numbers fail to tell the order. The server counts
// up to the greatest int32, and then gives that number to every node.
func ambiguous(queue []contender) bool {
	if len(queue) < 2 {
		return false
	}
	if queue[0].seq < 0 || queue[len(queue)-1].seq >= math.MaxInt32 {
		return true
	}
	for i := range queue[1:] {
		if queue[i].seq == queue[i+1].seq {
			return true
		}
	}
	return false
}

func find(queue []contender, name string) int {
	return slices.IndexFunc(queue, func(c contender) bool { return c.name == name })
}

// entryOf describes a contender's node, as far as that may be read.
func entryOf(q driver.Queue, name string, n node) driver.Entry {
	if n.stat == nil {
		return driver.Entry{Queue: q, ID: name}
	}
	entry := driver.Entry{
		Queue: q, ID: name, Revision: uint64(n.stat.Czxid), Version: uint64(n.stat.Mzxid), Value: n.data, Created: created(n.stat),
	}
	if n.stat.EphemeralOwner != 0 {
		entry.Session = nameOf(n.stat.EphemeralOwner)
	}
	return entry
}

// created is a node's time of creation by the service's clock.
func created(stat *gozk.Stat) time.Time { return time.UnixMilli(stat.Ctime) }
