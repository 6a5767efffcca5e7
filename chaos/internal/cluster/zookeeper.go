//go:build linux

package cluster

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/internal/freeport"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
)

// zkConfig allows session timeouts from 400 ms, and makes followers abandon a leader that is silent for two seconds.
const zkConfig = `tickTime=200
initLimit=50
syncLimit=10
maxSessionTimeout=60000
maxClientCnxns=0
4lw.commands.whitelist=*
admin.enableServer=false
dataDir=%s
`

// A zkMember holds a server's directory and listen addresses.
type zkMember struct{ dir, client, quorum, election string }

type zkStore struct {
	classPath string
	members   []zkMember

	mu       sync.Mutex
	sessions map[string]handshake // by ID
}

func newZooKeeper(c *Cluster) (store, error) {
	classPath, err := zkserver.FindClassPath()
	if err != nil {
		return nil, err
	}
	z := &zkStore{classPath: classPath, sessions: map[string]handshake{}}
	for i := range Size {
		m := zkMember{dir: c.members[i].dir}
		for _, addr := range []*string{&m.client, &m.quorum, &m.election} {
			if *addr, err = freeport.Addr(); err != nil {
				return nil, err
			}
		}
		z.members = append(z.members, m)
		if err := c.Network.addClients(m.client); err != nil {
			return nil, err
		}
	}
	for _, links := range c.Network.clients {
		for _, link := range links {
			z.captureHandshakes(link)
		}
	}
	if err := z.connect(c.Network); err != nil {
		return nil, err
	}
	for i, m := range z.members {
		if err := z.configure(i, m, c.Network); err != nil {
			return nil, err
		}
	}
	return z, nil
}

// connect creates the quorum and election links between the servers.
func (z *zkStore) connect(n *Network) error {
	for from := range Size {
		for to, m := range z.members {
			if from == to {
				continue
			}
			for _, addr := range []string{m.quorum, m.election} {
				link, err := faultlink.New(addr)
				if err != nil {
					return err
				}
				n.peers[from][to] = append(n.peers[from][to], link)
			}
		}
	}
	for from, m := range z.members {
		for to := range Size {
			if from == to {
				continue
			}
			// A server's first message contains its own election address, which the peer uses to connect back. Replace
			// it with the proxy's address, which has the same length.
			own, seen := []byte(m.election), []byte(n.peers[to][from][1].Addr())
			n.peers[from][to][1].Rewrite(func(first []byte) []byte { return bytes.Replace(first, own, seen, 1) })
		}
	}
	return nil
}

// configure writes server i's configuration, using its links as the addresses of the other servers.
func (z *zkStore) configure(i int, m zkMember, n *Network) error {
	var text strings.Builder
	fmt.Fprintf(&text, zkConfig, m.dir)
	port := func(addr string) string { return addr[strings.LastIndexByte(addr, ':')+1:] }
	for j, other := range z.members {
		quorum, election := other.quorum, other.election
		if i != j {
			quorum, election = n.peers[i][j][0].Addr(), n.peers[i][j][1].Addr()
		}
		fmt.Fprintf(&text, "server.%d=127.0.0.1:%s:%s;%s\n", j+1, port(quorum), port(election), other.client)
	}
	return errors.Join(
		os.WriteFile(filepath.Join(m.dir, "zoo.cfg"), []byte(text.String()), 0o600),
		os.WriteFile(filepath.Join(m.dir, "myid"), []byte(strconv.Itoa(i+1)), 0o600),
	)
}

func (z *zkStore) command(i int) *exec.Cmd {
	return exec.Command("java", "-cp", z.classPath, "-Xmx192m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1",
		"-Dzookeeper.preAllocSize=64", // in KB; small so that a full disk is noticed quickly
		"-Dzookeeper.snapCount=20000", // limits the size of the logs between snapshots
		"-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-Dorg.slf4j.simpleLogger.showDateTime=true",
		"org.apache.zookeeper.server.quorum.QuorumPeerMain", filepath.Join(z.members[i].dir, "zoo.cfg"))
}

func (z *zkStore) url(addrs []string) string { return "zk://" + strings.Join(addrs, ",") }

func (z *zkStore) isLeader(ctx context.Context, i int) (bool, error) {
	reply, err := fourLetterWord(ctx, z.members[i].client, "srvr")
	if err != nil {
		return false, err
	}
	_, mode, ok := strings.Cut(reply, "\nMode: ")
	if !ok {
		return false, errors.New("no quorum")
	}
	return strings.HasPrefix(mode, "leader"), nil
}

func (z *zkStore) version(ctx context.Context, i int) (string, error) {
	reply, err := fourLetterWord(ctx, z.members[i].client, "srvr")
	if err != nil {
		return "", err
	}
	_, version, ok := strings.Cut(reply, "Zookeeper version: ")
	if !ok {
		return "", fmt.Errorf("the server's reply contains no version: %.100q", reply)
	}
	version, _, _ = strings.Cut(version, "-") // drop the build ID
	return "ZooKeeper " + version, nil
}

// fourLetterWord sends one of ZooKeeper's four-letter commands and returns the reply.
func fourLetterWord(ctx context.Context, addr, command string) (string, error) {
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	if deadline, ok := ctx.Deadline(); ok {
		if err := conn.SetDeadline(deadline); err != nil {
			return "", err
		}
	}
	if _, err := io.WriteString(conn, command); err != nil {
		return "", err
	}
	reply, err := io.ReadAll(conn)
	return string(reply), err
}

// keptSnapshots is the number of snapshots that purge keeps, with their logs. It is PurgeTxnLog's minimum.
const keptSnapshots = "3"

// purge runs ZooKeeper's PurgeTxnLog tool, because the servers purge automatically at most once per hour.
func (z *zkStore) purge(ctx context.Context, i int, maxBytes int64) error {
	dir := z.members[i].dir
	files, err := os.ReadDir(filepath.Join(dir, "version-2"))
	if err != nil {
		return err
	}
	size := int64(0)
	for _, f := range files {
		if info, err := f.Info(); err == nil { // the file may have been removed
			size += info.Size()
		}
	}
	if size <= maxBytes {
		return nil
	}
	output, err := exec.CommandContext(ctx, "java", "-cp", z.classPath, "-Xmx64m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1",
		"org.apache.zookeeper.server.PurgeTxnLog", dir, "-n", keptSnapshots).CombinedOutput()
	if err != nil {
		return fmt.Errorf("remove old snapshots of server %d: %w: %s", i+1, err, output)
	}
	return nil
}

func (z *zkStore) compact(context.Context) error { return ErrUnsupported }

// leftovers lists the ephemeral nodes and the work queue items.
func (z *zkStore) leftovers(ctx context.Context, root string) ([]string, error) {
	var addrs []string
	for _, m := range z.members {
		addrs = append(addrs, m.client)
	}
	conn, events, err := gozk.Connect(addrs, 10*time.Second, gozk.WithLogger(nopLogger{}))
	if err != nil {
		return nil, err
	}
	defer func() {
		conn.Close()
		for range events { // wait for the library's goroutines to exit
			continue
		}
	}()
	defer context.AfterFunc(ctx, conn.Close)()
	if _, err := conn.Sync("/"); err != nil {
		return nil, err
	}
	return leftoversUnder(conn, root, root)
}

func leftoversUnder(conn *gozk.Conn, root, path string) ([]string, error) {
	children, stat, err := conn.Children(path)
	if errors.Is(err, gozk.ErrNoNode) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var left []string
	const container = -1 << 63 // the EphemeralOwner of container nodes
	if stat.EphemeralOwner != 0 && stat.EphemeralOwner != container {
		left = append(left, path)
	}
	for _, name := range children {
		child := path + "/" + name
		if strings.HasPrefix(child, root+"/item/") && strings.Contains(name, "-value-") {
			left = append(left, child)
		}
		below, err := leftoversUnder(conn, root, child)
		if err != nil {
			return nil, err
		}
		left = append(left, below...)
	}
	return left, nil
}

type nopLogger struct{}

func (nopLogger) Printf(string, ...any) {}

// A handshake holds the session ID and password from a server's first reply.
type handshake struct {
	session  int64
	password []byte
}

// captureHandshakes records the session passwords that pass through link, which expire needs.
func (z *zkStore) captureHandshakes(link *faultlink.Link) {
	heads := map[int][]byte{} // the first reply bytes, by connection; nil once parsed
	link.Observe(func(conn int, dir faultlink.Direction, data []byte) {
		if dir != faultlink.Replies {
			return
		}
		head, known := heads[conn]
		if known && head == nil {
			return
		}
		head = append(head, data...)
		heads[conn] = head
		const fixed = 4 + 4 + 4 + 8 + 4 // length, protocol, timeout, session, password length
		if len(head) < fixed {
			return
		}
		size := int(binary.BigEndian.Uint32(head[20:]))
		if size > 16 {
			heads[conn] = nil // not a handshake
			return
		}
		if len(head) < fixed+size {
			return
		}
		heads[conn] = nil
		h := handshake{session: int64(binary.BigEndian.Uint64(head[12:])), password: bytes.Clone(head[fixed : fixed+size])}
		z.mu.Lock()
		defer z.mu.Unlock()
		z.sessions[fmt.Sprintf("0x%x", uint64(h.session))] = h
	})
}

// expire attaches to the session from a second connection, and closes the session.
func (z *zkStore) expire(ctx context.Context, session string) error {
	z.mu.Lock()
	h, ok := z.sessions[session]
	z.mu.Unlock()
	if !ok {
		return fmt.Errorf("the proxy did not observe the handshake of session %s", session)
	}
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", z.members[0].client)
	if err != nil {
		return err
	}
	defer conn.Close()
	if deadline, ok := ctx.Deadline(); ok {
		if err := conn.SetDeadline(deadline); err != nil {
			return err
		}
	}
	connect := binary.BigEndian.AppendUint32(nil, 0)      // protocol
	connect = binary.BigEndian.AppendUint64(connect, 0)   // last zxid seen
	connect = binary.BigEndian.AppendUint32(connect, 4e3) // timeout
	connect = binary.BigEndian.AppendUint64(connect, uint64(h.session))
	connect = binary.BigEndian.AppendUint32(connect, uint32(len(h.password)))
	connect = append(connect, h.password...)
	if err := send(conn, connect); err != nil {
		return err
	}
	reply, err := receive(conn)
	if err != nil {
		return err
	}
	if len(reply) < 16 || int64(binary.BigEndian.Uint64(reply[8:])) != h.session {
		return fmt.Errorf("session %s has already expired", session)
	}
	const closeSession = -11
	header := binary.BigEndian.AppendUint32(nil, 1)
	if err := send(conn, binary.BigEndian.AppendUint32(header, uint32(0x100000000+closeSession))); err != nil {
		return err
	}
	_, err = receive(conn)
	return err
}

func send(conn io.Writer, packet []byte) error {
	_, err := conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(packet))), packet...))
	return err
}

func receive(conn io.Reader) ([]byte, error) {
	head := make([]byte, 4)
	if _, err := io.ReadFull(conn, head); err != nil {
		return nil, err
	}
	size := binary.BigEndian.Uint32(head)
	if size > 1<<20 {
		return nil, fmt.Errorf("packet too large (%d bytes)", size)
	}
	packet := make([]byte, size)
	_, err := io.ReadFull(conn, packet)
	return packet, err
}

func (z *zkStore) close() error { return nil }
