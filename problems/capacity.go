package problems

import (
	"fmt"

	"github.com/lockctl/lockctl/recipes"
)

// remedies says how to make room in each kind of object. A group stands for the limit of a process.
var remedies = map[recipes.Kind]string{
	recipes.KindOnce:  "new keys fail at the limit, so raise OnceOptions.MaxKeys or lower Retention",
	recipes.KindQueue: "puts fail at the limit, so add workers, remove dead letters or raise the limit",
	recipes.KindGroup: "its calls fail at the limit, so raise the limit or spread the load over more clients",
}

// findNearlyFull evaluates NearlyFull.
func findNearlyFull(o recipes.Object) (finding, bool) {
	usage, known := o.Usage()
	return finding{text: func() string {
		if o.Kind == recipes.KindGroup {
			return fmt.Sprintf("process %s uses %s; %s", clip(usage.Process.String()), clip(usage.String()), remedies[o.Kind])
		}
		return fmt.Sprintf("has %v; %s", usage, remedies[o.Kind])
	}}, known && usage.NearlyFull()
}
