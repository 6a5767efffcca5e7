package zk

import (
	"encoding/binary"
	"encoding/json"
	"regexp"
	"testing"
	"time"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/drivertest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes/driver"
)

func TestContract(t *testing.T) {
	t.Parallel()
	s := zkserver.Start(t, 1)
	admin := connectTo(t, s)
	t.Run("Dial", func(t *testing.T) { drivertest.Run(t, contractServer{s, admin, false}) })
	t.Run("Open", func(t *testing.T) { drivertest.Run(t, contractServer{s, admin, true}) })
}

// A contractServer implements drivertest.Server.
type contractServer struct {
	*zkserver.Server
	admin   *gozk.Conn
	useOpen bool
}

func (s contractServer) OpenStore(t *testing.T, namespace string, before func() drivertest.Fault) driver.Store {
	addrs := []string{startFaultProxy(t, s.Addrs()[0], func(request []byte) drivertest.Fault {
		if binary.BigEndian.Uint32(request[4:]) == opPing {
			return drivertest.Deliver
		}
		return before()
	})}
	if s.useOpen {
		return openStore(t, connect(t, addrs, quiet.TTL), "/"+namespace)
	}
	return newTestStore(t, addrs, Options{Root: "/" + namespace})
}

func (s contractServer) Remaining(t *testing.T, namespace string, e driver.Entry) time.Duration {
	data, stat, err := s.admin.Get(queueDir("/"+namespace, e.Queue.Name) + "/" + e.ID)
	require.NoError(t, err)
	var x expiry
	require.NoError(t, json.Unmarshal(data, &x))
	return time.Until(time.UnixMilli(max(stat.Mtime+x.TTL, x.Until)))
}

func (s contractServer) MakeOverdue(t *testing.T, namespace string, e driver.Entry) {
	value := regexp.MustCompile(`"zk_ttl":\d+,"zk_until":\d+`).ReplaceAll(e.Value, []byte(`"zk_ttl":1,"zk_until":0`))
	stat, err := s.admin.Set(queueDir("/"+namespace, e.Queue.Name)+"/"+e.ID, value, anyVersion)
	require.NoError(t, err)
	eventually(t, "the next millisecond", func() bool { return time.Now().UnixMilli() > stat.Mtime })
}
