// Command writer stores data with a released version of lockctl, prints a report as JSON, and exits as if it had crashed.
//
//	writer leases URL            stores locks with a lease client
//	writer recipes URL           stores locks and every other recipe with a full client
//	writer history URL DATABASE  records the history of an etcd backend
//
// It is never compiled against the working tree, so a change of the API does not affect it. A release is built from this
// file, and from the files that are named after that release and the earlier ones. Each adds the data that its release
// introduced.
package main

import (
	"context"
	"encoding/json"
	"log"
	"os"
	"strings"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/recipes"
)

var (
	ctx = context.Background()

	// commands has the implementation of each command. The URL is os.Args[2].
	commands = map[string]func(){"leases": writeLeases, "recipes": writeRecipes}

	// leaseDialers and fullDialers are indexed by the URL's scheme.
	leaseDialers = map[string]func(url string) locks{}
	fullDialers  = map[string]func(url string) *recipes.Client{}

	lockSteps   []func(locks)           // run with every kind of client
	recipeSteps []func(*recipes.Client) // run with a full client
	// finalSteps run after the observations. They leave data that a running client, or any reader, would soon move.
	finalSteps []func(*recipes.Client)

	// observers read the stored data back, after the steps.
	observers = map[string]func() any{}
)

// report is the program's output.
var report = struct {
	// Observed is how the release itself reads the stored data.
	Observed map[string]any
	// Issued has the fencing tokens and keys that the release gave to its callers, by the name of the lock.
	Issued map[string]string
}{map[string]any{}, map[string]string{}}

// locks has the operations that every kind of client supports.
type locks struct {
	client interface {
		Objects(context.Context, recipes.Filter) ([]recipes.Object, error)
	}
	lock     func(name string) recipes.Held
	election func(name string) *election.Election // nil on a store without fencing tokens
}

func main() {
	commands[os.Args[1]]()
	check(json.NewEncoder(os.Stdout).Encode(report))
}

func scheme() string {
	s, _, _ := strings.Cut(os.Args[2], ":")
	return s
}

func writeLeases() {
	writeLocks(leaseDialers[scheme()](os.Args[2]))
	observe()
}

func writeRecipes() {
	c := fullDialers[scheme()](os.Args[2])
	writeLocks(locks{
		client:   c,
		lock:     func(name string) recipes.Held { return must(must(c.Mutex(name, nil)).Lock(ctx)) },
		election: func(name string) *election.Election { return must(election.New(c, name, nil)) },
	})
	for _, step := range recipeSteps {
		step(c)
	}
	observe()
	for _, step := range finalSteps {
		step(c)
	}
}

func writeLocks(l locks) {
	for _, step := range lockSteps {
		step(l)
	}
}

func observe() {
	for name, read := range observers {
		report.Observed[name] = read()
	}
}

func check(err error) {
	if err != nil {
		log.Panic(err) // the stack trace identifies the step
	}
}

func must[T any](result T, err error) T {
	check(err)
	return result
}
