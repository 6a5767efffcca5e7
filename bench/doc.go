// Bench compares the performance of lockctl with other lock libraries. All contenders use the same servers in
// the same run, and the benchmark alternates between them.
//
//	go run ./bench                         print tables to standard output
//	go run ./bench -o bin/performance.md   write a Markdown report, with charts in the same directory
//	go run ./bench -quick                  run short rounds, as a smoke test
//	go run ./bench -run etcd/handoff       run only the matching scenarios
//	go run ./bench rates                   benchmark shared rate limits, which have a separate report
//	go run ./bench growth                  run each recipe at several sizes, to show how its cost grows
//	go run ./bench recipes                 compare the recipes on databases and Redis with simpler alternatives
//	go run ./bench ttl                     compare fixed TTLs with an adaptive one, under growing stalls
//	go run ./bench http                    measure the console's HTTP API for locks and rate limits
//
// docs/design/performance.md publishes the main figures, which "make figures" measures.
//
// Bench starts etcd, ZooKeeper, the databases, Redis, dynalite and the Kubernetes API server on free loopback
// ports, and removes them afterward. The report marks servers and libraries that are not installed as not
// measured. To install them on Debian, run tools/setup.sh. The Debian packages are zookeeper,
// default-jdk-headless, libcurator-recipes-java, python3-kazoo, etcd-client, etcd-server, redis-server,
// postgresql and mariadb-server.
//
// # Adding a scenario
//
// A scenario is an entry in one of the tables in scenarios.go. It has a name, a number of clients, contenders
// and goals. Each contender opens a runner. Most runners are of type clientSet, which has one function per client.
// That function acquires the lock, reports the grant and releases the lock. See the types contender and clientSet.
//
// scale.go defines the scenarios with many waiters, many held locks or many console viewers. stores.go defines
// the scenarios for lease stores, and storepeers.go has the other libraries for those stores. recipepeers.go compares
// the work queue and the semaphore with other libraries. growth.go lists the workloads of the growth subcommand.
// recipes.go lists the scenarios of the recipes subcommand, which accepts the same flags except for -nodes.
// So does the http subcommand, whose scenarios are in http_requests.go and http_waiters.go.
//
// main.go lists the subcommands. The type driver provides their common flags, workspace and output.
package main
