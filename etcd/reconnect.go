package etcd

import (
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
)

// recentReconnects holds each *grpc.ClientConn that reconnectNow has reset within maxReconnectDelay.
var recentReconnects sync.Map

// reconnectNow makes a caller-supplied client that has no connection try again. By default, gRPC's delay between attempts
// grows to 2 min, so a holder would lose its session, or keep its waiters blocked, long after an outage has ended.
func reconnectNow(conn *grpc.ClientConn) {
	if conn.GetState() != connectivity.TransientFailure {
		return
	}
	if _, recent := recentReconnects.LoadOrStore(conn, nil); !recent {
		time.AfterFunc(maxReconnectDelay, func() { recentReconnects.Delete(conn) })
		conn.ResetConnectBackoff()
	}
}
