package recipes_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

// Each build takes a free environment that no newer build has used.
func ExamplePool() {
	client, err := memory.Open(memory.NewServer(), nil)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	deploy := func(build uint64) error {
		var members []recipes.Locker[*recipes.Hold]
		for _, name := range []string{"staging/1", "staging/2"} {
			m, err := client.Mutex(name, &recipes.MutexOptions{Build: build})
			if err != nil {
				return err
			}
			members = append(members, m)
		}
		pool, err := recipes.NewPool(members...)
		if err != nil {
			return err
		}
		return pool.Do(context.Background(), func(_ context.Context, hold *recipes.Hold) error {
			fmt.Println("build", build, "gets", hold.Name())
			return nil
		})
	}
	for _, build := range []uint64{42, 41, 40} {
		if err := deploy(build); errors.Is(err, recipes.ErrSuperseded) {
			fmt.Println("build", build, "is superseded")
		} else if err != nil {
			fmt.Println(err)
		}
	}
	// Output:
	// build 42 gets staging/1
	// build 41 gets staging/2
	// build 40 is superseded
}
