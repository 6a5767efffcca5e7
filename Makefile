# What each target needs it installs: `make setup` once on a Debian machine.

GO      ?= go
TOOL     = $(GO) tool -modfile=tools/go.mod
# Without C, debug information and gRPC's pages for debugging, which keep the linker from leaving out what nobody calls,
# the commands start sooner and have half of the size. Images and benchmarks have the same.
RELEASE  = CGO_ENABLED=0 $(GO) build -trimpath -tags grpcnotrace -ldflags '-s -w'
TIMEOUT ?= 15m
# Tests wait for most of their time, so more of them run than there are processors.
PARALLEL ?= 8
TESTS    = ./tools/tests.sh -timeout $(TIMEOUT) -parallel $(PARALLEL)
# go-zookeeper races with itself when it connects again (over lastZxid). The
# detector would report that as ours, so it looks at everything but that package.
RACE     = -race -gcflags=github.com/go-zookeeper/zk=-race=false
# "make test" looks for races where that is cheap: in all recipes, on the engine in memory,
# and in what clients of the services do at the same time. "make soak" does everywhere.
RECIPES  = ./recipes/... ./election/... ./job/...
RACY     = ^TestConformance$$/^shared$$/^(Exclusion|Local|Watch|QueueWorkers|CutWhileWaiting|ExpireWhileWaiting|Close)$$

# What "make soak" tests, and how many times.
PKG      ?= ./...
COUNT    ?= 1
soak: TIMEOUT = 60m
# It has more clients in each test.
soak: PARALLEL = 2
# These take the machine for themselves, without the race detector, which slows them down.
FAULTS    = ^(TestFaults|TestMutants)$$

# What "make chaos" does. A seed of 0 draws one.
ENGINE   ?= etcd
DURATION ?= 10m
SEED     ?= 0
REPORT   ?= chaos-$(ENGINE).html
# For how many seconds "make fuzz" looks, all targets together.
FUZZ     ?= 3600
# The seed of the runs with faults in "make soak".
SOAK_SEED ?= 7

.PHONY: all build release test soak fuzz setup kubernetes vet lint api generate generated table bench chaos cluster-up cluster-down clean

all: build test

build: ## the commands as they are released, into bin/
	$(RELEASE) -o bin/ ./cmd/...

release: ## archives, packages and the image of the changelog's first version, or of VERSION, into dist/
	$(GO) -C tools/release run . -version '$(VERSION)'

test: setup lint generated api ## every behaviour once, on real servers: what CI runs
	$(TESTS) $$($(GO) list ./zk ./etcd ./internal/cli ./... | grep -vxF "$$($(GO) list $(RECIPES))")
	$(TESTS) $(RACE) $(RECIPES)
	$(TESTS) $(RACE) -short ./ratelimit
	$(TESTS) $(RACE) -run '$(RACY)' ./etcd ./zk
	$(GO) -C tools/release test -count 1 -timeout $(TIMEOUT) .

soak: $(if $(filter ./... ./k8s% ./internal/cli,$(PKG)),kubernetes) setup vet ## the rest too, with the race detector everywhere; PKG='./etcd ./chaos' for some packages
	$(if $(filter-out ./chaos,$(PKG)),SOAK=1 $(TESTS) -p 1 -count $(COUNT) $(RACE) -skip '$(FAULTS)' $(filter-out ./chaos,$(PKG)))
	$(if $(filter ./... ./chaos ./chaos/...,$(PKG)),SOAK=1 CHAOS_SEED=$(SOAK_SEED) $(TESTS) -count $(COUNT) -run '$(FAULTS)' ./chaos)
	$(if $(filter ./...,$(PKG)),SOAK=1 $(GO) -C tools/release test -count 1 -timeout $(TIMEOUT) .)

fuzz: ## looks for input that breaks a parser, for FUZZ seconds
	./tools/fuzz.sh $(FUZZ)

setup: ## the servers and tools of the tests, where they are missing
	./tools/setup.sh

kubernetes: ## builds the API server for tests, once, into the user's cache directory
	./tools/kubernetes.sh build

vet: # the libraries must also compile where an int has 32 bits
	$(GO) vet ./...
	GOARCH=386 $(GO) build ./recipes/... ./etcd ./zk

lint:
	$(TOOL) golangci-lint run ./...
	lint=$$($(TOOL) -n golangci-lint) && cd tools/release && "$$lint" run ./...
	lint=$$($(TOOL) -n golangci-lint) && cd tools && "$$lint" run ./...

api: ## fails if the exported Go API is incompatible with a released commit; see tools/apigate/releases.txt
	$(GO) -C tools test ./apigate
	$(GO) -C tools run ./apigate

generate: ## the Go files made from templates
	$(GO) generate ./...

generated: generate ## fails if generated files in the tree are not current
	git diff --exit-code -- '*_templ.go'
	$(GO) mod tidy -diff
	$(GO) -C tools/release mod tidy -diff

table: setup ## the README's table of recipes and engines, from what the suites run
	$(GO) test -json -timeout $(TIMEOUT) -run '^(TestConformance|TestElection|TestJob|TestRateLimit)$$' ./etcd ./zk ./recipes/memory \
		| $(GO) run ./internal/recipetable README.md

bench: ## measures against peers; pages with all figures, into bin/
	mkdir -p bin
	$(GO) run ./bench -nodes 1,3 -o bin/performance.md
	$(GO) run ./bench rates -o bin/performance-rates.md

chaos: setup ## faults for DURATION on a cluster of ENGINE (etcd or zookeeper), from SEED; writes REPORT
	$(GO) run ./chaos -engine $(ENGINE) -duration $(DURATION) -seed $(SEED) -report $(REPORT)

cluster-up: ## three members of etcd, three of ZooKeeper and the console, in containers
	./compose/cluster.sh up

cluster-down: ## the opposite, with their data
	./compose/cluster.sh down

clean:
	rm -rf bin dist
