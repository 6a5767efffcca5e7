//go:build linux

package cluster

import (
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/testing/faultlink"
)

// A Network holds the links between servers, and between clients and servers. It is safe for concurrent use.
type Network struct {
	peers   [][][]*faultlink.Link // indexed by the connecting member, then the target member
	clients [][]*faultlink.Link   // indexed by client, then member

	wg        sync.WaitGroup
	listeners []net.Listener
}

func newNetwork(members, clients int) *Network {
	n := &Network{peers: make([][][]*faultlink.Link, members), clients: make([][]*faultlink.Link, clients)}
	for i := range n.peers {
		n.peers[i] = make([][]*faultlink.Link, members)
	}
	return n
}

// addClients creates a link from each client to a member's address. It must be called in member order.
func (n *Network) addClients(member string) error {
	for c := range n.clients {
		link, err := faultlink.New(member)
		if err != nil {
			return err
		}
		n.clients[c] = append(n.clients[c], link)
	}
	return nil
}

// Client returns the addresses at which client c reaches the servers.
func (n *Network) Client(c int) []string {
	var addrs []string
	for _, link := range n.clients[c] {
		addrs = append(addrs, link.Addr())
	}
	return addrs
}

// route accepts connections for member to, and passes each one to the link of the member that from identifies.
func (n *Network) route(listener net.Listener, from func(net.Conn) (int, bool), to int) {
	n.listeners = append(n.listeners, listener)
	n.wg.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			if i, ok := from(conn); ok && i != to {
				n.peers[i][to][0].Serve(conn)
			} else {
				_ = conn.Close() // its process has just exited
			}
		}
	})
}

// A Path is a set of links that faults affect together.
type Path []*faultlink.Link

// Peers returns the links between servers a and b, in both directions.
func (n *Network) Peers(a, b int) Path {
	return slices.Concat(n.peers[a][b], n.peers[b][a])
}

// AllPeers returns all links between servers.
func (n *Network) AllPeers() Path {
	var all Path
	for _, from := range n.peers {
		all = append(all, slices.Concat(from...)...)
	}
	return all
}

// OfClient returns the links of client c.
func (n *Network) OfClient(c int) Path { return n.clients[c] }

// AllClients returns the links of all clients.
func (n *Network) AllClients() Path { return slices.Concat(n.clients...) }

// ToMember returns the links from all clients to server m.
func (n *Network) ToMember(m int) Path {
	var links Path
	for _, client := range n.clients {
		links = append(links, client[m])
	}
	return links
}

// Stall blocks the path's traffic in the given directions.
func (p Path) Stall(dir faultlink.Direction) {
	for _, link := range p {
		link.Stall(dir)
	}
}

// Release unblocks the path's traffic in the given directions.
func (p Path) Release(dir faultlink.Direction) {
	for _, link := range p {
		link.ResumeDirection(dir)
	}
}

// Delay adds latency and jitter to the path.
func (p Path) Delay(delay, jitter time.Duration) {
	for _, link := range p {
		link.Delay(delay, jitter)
	}
}

// Reset resets all connections on the path.
func (p Path) Reset() {
	for _, link := range p {
		link.Reset()
	}
}

// DropReplies drops the next reply on each link of the path, and any replies that follow it within d.
func (p Path) DropReplies(d time.Duration) {
	for _, link := range p {
		link.LoseRepliesFor(d)
	}
}

// BlockOneWay blocks traffic from server a to server b, but not from b to a.
func (n *Network) BlockOneWay(a, b int) {
	Path(n.peers[a][b]).Stall(faultlink.Requests)
	Path(n.peers[b][a]).Stall(faultlink.Replies)
}

// Heal removes all network faults. Blocked traffic is then delivered, as it would be after TCP retransmission.
func (n *Network) Heal() {
	for _, link := range slices.Concat(n.AllPeers(), n.AllClients()) {
		link.Delay(0, 0)
		link.LoseRepliesFor(0)
		link.Resume()
	}
}

func (n *Network) close() {
	for _, listener := range n.listeners {
		_ = listener.Close()
	}
	n.wg.Wait()
	for _, link := range slices.Concat(n.AllPeers(), n.AllClients()) {
		link.Close()
	}
}

// listen opens a listener for peer connections.
func listen(addr string) (net.Listener, error) {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("listen for peer connections: %w", err)
	}
	return l, nil
}
