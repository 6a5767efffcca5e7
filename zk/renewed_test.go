package zk

import (
	"testing"

	"github.com/lockctl/lockctl/internal/testing/tlsfront"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
)

// testHoldSurvivesCertificateRotation replaces all certificate files while a lock is held.
func testHoldSurvivesCertificateRotation(t *testing.T, s *zkserver.Server) {
	front := tlsfront.Start(t, s.Addrs()[0])
	c := dial(t, "zk://"+front.Addr()+rootFor(t)+"?ttl=8s&cacert="+front.CA+"&cert="+front.Cert+"&key="+front.Key, nil)
	front.Outlived(t, lock(t, c, "job"))
	front.Lost(t, lock(t, c, "job"))
	front.Renew(t) // so that Close can connect and end the session
}
