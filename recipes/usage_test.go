package recipes_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/hookstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

func TestReportedUsageFollowsTheProcess(t *testing.T) {
	simulate(t, func(f faultTest) {
		used := make(chan int, 1)
		used <- 90
		set := func(n int) { <-used; used <- n }
		go f.client.ReportUsage(f.Context(), "things", func() recipes.Usage {
			n := <-used
			used <- n
			return recipes.Usage{Used: n, Limit: 100, Unit: "things"}
		})
		requireUsage := func(want ...string) {
			time.Sleep(time.Minute)
			var got []string
			for _, o := range noError(f.other.Objects(f.Context(), recipes.Filter{})) {
				u, _ := o.Usage()
				require.Equal(f, f.client.Owner(), u.Process)
				got = append(got, u.String())
			}
			require.Equal(f, want, got)
		}
		requireUsage("90 of 100 things")
		f.store.Once(f, "Update", driver.SpaceGroup, hookstore.Fail(driver.ErrDenied))
		set(99)
		requireUsage("99 of 100 things")
		f.expire()
		requireUsage("99 of 100 things")
		set(89)
		requireUsage()
	})
}
