package redis

import (
	"github.com/redis/go-redis/v9"

	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
)

// Backend returns the backend that Dial would use, without sending a request.
func Backend(rawURL string) (txstore.Backend, error) {
	t, o, err := resolve(rawURL, nil)
	if err != nil {
		return txstore.Backend{}, err
	}
	backend, _ := newBackend(t.newClient(readTimeout(0)), o, true, nil)
	return backend, nil
}

// Leaser returns the driver that Open would use. Closing it closes the client.
func Leaser(client redis.UniversalClient) driver.Leaser {
	return &store{node: newNode(client, &Options{}, true)}
}

// RedlockLeaser returns the driver that OpenRedlock would use.
func RedlockLeaser(clients ...*redis.Client) driver.Leaser {
	leaser, _, _ := openRedlock(clients, nil, false) // the default options are valid
	return leaser
}

// HintPrefix exports hintPrefix.
const HintPrefix = hintPrefix
