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
	"github.com/lockctl/lockctl/zk/internal/wire"
)

// spacePath returns the path of the node that contains a space's queues, or the root if name is empty.
func (s *store) spacePath(name string) string {
	if name == "" {
		return s.opts.Root
	}
	return s.opts.Root + "/" + name
}

// dir returns the path of a queue's node.
func (s *store) dir(q driver.Queue) (string, error) {
	if q.Space == driver.SpaceRecord {
		return s.recordDir(q.Name)
	}
	if q.Raw == "" {
		f, _ := s.folderOf(q.Space, q.Name)
		return f.path + "/" + driver.Escape(q.Name), nil
	}
	if problem := pathProblem(q.Raw); problem != "" {
		return "", invalid("MutexOptions.Path", problem)
	}
	return q.Raw, nil
}

// pathProblem describes why a user-supplied path is invalid, or returns "".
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

// makeDir creates a queue's node and any missing ancestors. The queue's node is a container, which the server deletes
// some time after it becomes empty. makeDir works from the bottom up, because a client that may use a root does not
// necessarily have permission to create it.
func (s *store) makeDir(ctx context.Context, z *zkSession, dir string) error {
	return s.makeNode(ctx, z, dir, gozk.FlagContainer)
}

// removeUnusedDir removes a queue's node after its first child was refused. The server deletes only containers that have had a
// child, so failed attempts would use up a quota for good.
func (z *zkSession) removeUnusedDir(ctx context.Context, dir string) {
	_ = z.delete(ctx, dir) // fails if another client has added a child
}

func (s *store) makeNode(ctx context.Context, z *zkSession, node string, flag int32) error {
	if s.isRecordNode(node) || s.isGroup(node) {
		flag = gozk.FlagContainer
	}
	if err := s.loadSharedACL(ctx, z, node); err != nil {
		return err
	}
	err := z.create(ctx, node, flag, s.aclOf(node))
	if errors.Is(err, gozk.ErrNoNode) && node != "/" {
		if err = s.makeNode(ctx, z, path.Dir(node), gozk.FlagPersistent); err == nil {
			err = z.create(ctx, node, flag, s.aclOf(node))
		}
	}
	return err
}

// Markers precede the sequence number in a node's name.
const (
	lockMarker  = "-lock-"   // entries of this package, Curator and go-zookeeper
	kazooMarker = "__lock__" // entries of kazoo
	valueMarker = "-value-"  // register values
)

// newPrefix returns a node name without its sequence number, in Curator's format. The prefix is unique, so it
// identifies the node if the reply to the create is lost.
func newPrefix() string { return newName(lockMarker) }

func newName(marker string) string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // never fails
	b[6], b[8] = b[6]&0x0f|0x40, b[8]&0x3f|0x80
	return fmt.Sprintf("_c_%x-%x-%x-%x-%x%s", b[:4], b[4:6], b[6:8], b[8:10], b[10:], marker)
}

// A tagged entry's name has the same length and format as any other, so older versions and Curator accept it. Its UUID
// has version 8, which is reserved for custom formats, and starts with the tag. At least 88 random bits remain.
const (
	tagStart, tagEnd = len("_c_"), len("_c_00000000")
	uuidVersionIndex = len("_c_00000000-0000-")
	prefixLen        = len("_c_00000000-0000-0000-0000-000000000000" + lockMarker)
)

// newTaggedPrefix is like newPrefix, but includes tag in the name unless tag is 0.
func newTaggedPrefix(tag uint32) string {
	prefix := newPrefix()
	if tag == 0 {
		return prefix
	}
	return fmt.Sprintf("_c_%08x%s8%s", tag, prefix[tagEnd:uuidVersionIndex], prefix[uuidVersionIndex+1:])
}

// A nodeForm specifies the name and the type of an entry's node.
type nodeForm struct {
	// foreign is set for a path that other programs share. Its node is persistent, because kazoo never creates it a second time.
	foreign bool

	tag  uint32 // see newTaggedPrefix
	mark string // follows the UUID of a detachable entry; see detach.go

	thenStat []string // nodes to read after the create, in the same round trip; see createResult.childless
}

func (f nodeForm) newPrefix() string {
	if f.mark != "" {
		return newName(f.mark + lockMarker)
	}
	return newTaggedPrefix(f.tag)
}

// dirFlags returns the flags for the node of the entry's queue.
func (f nodeForm) dirFlags() int32 {
	if f.foreign {
		return gozk.FlagPersistent
	}
	return gozk.FlagContainer
}

func (f nodeForm) flags() int32 {
	if f.mark != "" {
		return gozk.FlagSequence
	}
	return gozk.FlagEphemeralSequential
}

// parseTag returns the tag in an entry's name, or 0 if there is none.
func parseTag(name string) uint32 {
	if len(name) < prefixLen || !strings.HasPrefix(name, "_c_") || !strings.HasSuffix(name[:prefixLen], lockMarker) ||
		name[tagEnd] != '-' || name[uuidVersionIndex-1:uuidVersionIndex+1] != "-8" {
		return 0
	}
	tag, err := strconv.ParseUint(name[tagStart:tagEnd], 16, 32)
	if err != nil {
		return 0
	}
	return uint32(tag)
}

// A contender is a child node that is a queue entry.
type contender struct {
	name  string
	seq   int
	czxid int64 // 0 until it is needed
}

// parseSequence returns the sequence number in the name of an entry or, if register is set, of a register's value. It
// reports false for any other name. Before ZooKeeper 3.6, the counter overflows into negative numbers, which are padded
// to ten characters including the sign.
func parseSequence(name string, register bool) (seq int, ok bool) {
	var digits string
	if register {
		digits, ok = cutLast(name, valueMarker)
	} else if digits, ok = cutLast(name, lockMarker); !ok {
		digits, ok = cutLast(name, kazooMarker)
	}
	digits, negative := strings.CutPrefix(digits, "-")
	validWidth := len(digits) == 10 || negative && len(digits) == 9
	if !ok || !validWidth || strings.Trim(digits, "0123456789") != "" {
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

// parseContenders returns the entries (or register values) among children, sorted by sequence number.
func parseContenders(children []string, register bool) []contender {
	queue := make([]contender, 0, len(children))
	for _, name := range children {
		if seq, ok := parseSequence(name, register); ok {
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

// ambiguous reports whether the sequence numbers fail to order the queue. Once the server's counter reaches
// math.MaxInt32, every new node gets that number.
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

func indexOf(queue []contender, name string) int {
	return slices.IndexFunc(queue, func(c contender) bool { return c.name == name })
}

// entryOf converts a contender's node to an entry. Without a stat, the entry has only its queue and ID.
func entryOf(q driver.Queue, name string, n wire.Node) driver.Entry {
	if n.Stat == nil {
		return driver.Entry{Queue: q, ID: name}
	}
	entry := driver.Entry{
		Queue: q, ID: name, Revision: uint64(n.Stat.Czxid), Version: uint64(n.Stat.Mzxid), Value: n.Data, Created: creationTime(n.Stat),
	}
	if n.Stat.EphemeralOwner != 0 {
		entry.Session = formatSessionID(n.Stat.EphemeralOwner)
	} else {
		entry.Session = detachableSession(name)
		entry.SharesSession = entry.Session != ""
	}
	return entry
}

// creationTime returns a node's creation time according to the server's clock.
func creationTime(stat *gozk.Stat) time.Time { return time.UnixMilli(stat.Ctime) }
