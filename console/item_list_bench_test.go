package console

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/redis"
	"github.com/lockctl/lockctl/sqldb/postgres"
	"github.com/lockctl/lockctl/zk"
)

// BenchmarkItemList measures the pages of a queue with 100,000 items, and a search for the value of its last item.
func BenchmarkItemList(b *testing.B) {
	for name, dial := range map[string]func(*testing.B) (*recipes.Client, error){
		"etcd": func(b *testing.B) (*recipes.Client, error) {
			return etcd.Dial(b.Context(), "etcd://"+etcdtest.Start(b).Addr()+"/items", nil)
		},
		"postgres": func(b *testing.B) (*recipes.Client, error) {
			return postgres.Dial(b.Context(), pgserver.Start(b).Database(b), nil)
		},
		"redis": func(b *testing.B) (*recipes.Client, error) {
			return redis.Dial(b.Context(), "redis://"+redisserver.Start(b).Addr(), nil)
		},
		"zk": func(b *testing.B) (*recipes.Client, error) {
			return zk.Dial(b.Context(), "zk://"+zkserver.StartForBenchmark(b, 1).Addrs()[0]+"/items", nil)
		},
	} {
		b.Run(name, func(b *testing.B) {
			client := must(dial(b))
			b.Cleanup(func() { client.Close() })
			ids := putOrders(b, client, 100_000)
			c := must(New([]Backend{{Name: "mem", Client: client}}, &Options{AllowChanges: true}))
			url := serve(b, c)
			awaitLive(b, c)
			walk := func(b *testing.B, query string, want []string) (pages float64) {
				for b.Loop() {
					var found []string
					for path := mailsPage + query; path != ""; pages++ {
						_, page := get(b, url+path)
						found, path = append(found, listedItems(page)...), pageLink(b, page, "next")
					}
					require.Equal(b, want, found)
				}
				return pages
			}
			b.Run("pages", func(b *testing.B) {
				pages := walk(b, "", ids)
				b.ReportMetric(1000*b.Elapsed().Seconds()/pages, "ms/page")
			})
			b.Run("search", func(b *testing.B) {
				pages := walk(b, "&q=müller", ids[len(ids)-1:])
				b.ReportMetric(pages/float64(b.N), "requests/op")
			})
		})
	}
}
