# As root on Debian, each target installs its dependencies through tools/setup.sh.

GO      ?= go
TOOL     = $(GO) tool -modfile=tools/go.mod
# go.mod has the oldest supported dependencies, which users inherit. current.mod has those that releases are built from.
CURRENT  = -modfile=current.mod
# The dependencies for the tests and for "make chaos".
MODFILE ?= go.mod
# Release builds omit cgo, debug information and gRPC's debug pages, which defeat dead code elimination. That halves
# the size of the binaries and speeds up their start. Images and benchmarks use the same settings.
RELEASE  = CGO_ENABLED=0 $(GO) build $(CURRENT) -trimpath -tags grpcnotrace -ldflags '-s -w'
TIMEOUT ?= 15m
# Tests spend most of their time waiting, so run more of them than there are CPUs.
PARALLEL ?= 8
TESTS    = ./tools/tests.sh -modfile=$(MODFILE) -timeout $(TIMEOUT) -parallel $(PARALLEL)
# Tests have small heaps, so the default would spend about 15% more CPU time on garbage collection.
test-unit test-essential test-support test-core test-stores test-race sim: export GOGC ?= 400
# Runs the given targets in order, also after a failure, then the real-time tests that they deferred, and prints a summary.
STAGES   = $(GO) -C tools run ./stages
# The race detector skips go-zookeeper, which has a data race on lastZxid when it reconnects, and the SQLite engine,
# which it slows down so much that sessions expire.
RACE     = -race -gcflags=github.com/go-zookeeper/zk=-race=false -gcflags=modernc.org/...=-race=false
# "make test-race" uses the race detector where it is cheap: for the in-memory recipes, and for the drivers'
# concurrency tests. "make soak" uses it everywhere.
RECIPES  = ./recipes/... ./election/... ./job/...
RACY     = ^TestConformance$$/^shared$$/^(Exclusion|Local|Watch|QueueWorkers|CutWhileWaiting|ExpireWhileWaiting|Close)$$
# The packages whose short tests run in "make test-support" instead of "make test". None of them is part of the product,
# and they take long to compile.
SUPPORT  = ./bench/... ./chaos ./chaos/internal/process ./cmd/internal/proxytest ./compose ./deploy ./examples/... ./internal/testing/...
# The packages for "make test-core", slowest first.
CORE     = ./zk/... ./etcd $(RECIPES)
# The packages for "make test-stores", slowest first.
DRIVERS  = ./cmd/internal/cli ./zk ./etcd ./sqldb/... ./redis/... ./k8s/... ./dynamodb/...
# Small packages that rely on the behavior of a dependency.
ADAPTERS = ./record/... ./internal/history/recordurl ./internal/server/etcdserver ./console/internal/live ./console/internal/stream \
           ./job/gocronlock ./ratelimit/echolimit ./ratelimit/grpclimit ./telemetry/...

# The packages and the repeat count for "make soak".
PKG      ?= ./...
COUNT    ?= 1
soak: TIMEOUT = 60m
# Soak tests have more clients each.
soak: PARALLEL = 2
# The chaos tests run alone and without the race detector, which slows them down.
FAULTS    = ^(TestFaults|TestMutants|TestStockProfile.*)$$
# The drivers that "make soak" also tests on MySQL and on etcd 3.4.
SOAK_STORES = $(strip $(if $(filter ./... ./etcd%,$(PKG)),etcd-3.4.16) $(if $(filter ./... ./sqldb/... ./sqldb/mysql%,$(PKG)),mysql))
# The stores or rows for "make versions", such as "mysql redis-6.2". The default is all of them.
STORES   ?=

# Settings for "make chaos". The default seed is random.
ENGINE   ?= etcd
PROFILE  ?= fast
DURATION ?= 10m
SEED     ?=
REPORT   ?= chaos-$(ENGINE).html
# Settings for "make sim", which starts at SEED and runs each seed COUNT times.
SEEDS    ?= 100
# The total duration of "make fuzz", in seconds.
FUZZ     ?= 3600
# The seed for the chaos tests in "make soak".
SOAK_SEED ?= 7
# The vulnerability database for "make vuln".
VULNDB   ?= https://vuln.go.dev

.PHONY: test test-all test-unit test-essential test-support test-core test-compat test-stores test-system test-race test-current check mutants
.PHONY: all build release sim soak versions fuzz setup setup-essential kubernetes oauth2-proxy vet lint lint-scripts generate generated
.PHONY: modules tidy update vuln bench figures chaos cluster-up cluster-down cluster-test clean

all: build test

build: ## build the release binaries into bin/
	$(RELEASE) -o bin/ ./cmd/...

release: ## build archives, packages and the image into dist/; VERSION defaults to the changelog's first heading
	$(GO) -C tools/release run . -version '$(VERSION)'

test: ## run the unit tests and simulations, and then the essential tests on real servers
	@$(STAGES) test-unit setup-essential test-essential

test-all: ## run every check and test except the soak tests, on every store and with both modfiles
	@$(STAGES) test check test-stores test-system test-race test-current mutants

test-unit: ## run the product's tests that need nothing but Go
	$(TESTS) -short $$($(GO) list -e ./... | grep -vxF "$$($(GO) list -e $(SUPPORT))")

test-essential: ## run the tests that tools/essential.sh lists
	./tools/essential.sh $(TESTS)

test-support: ## run the short tests of the documentation, examples, deployment files, benchmarks and test harnesses
	$(TESTS) -short $(SUPPORT)

test-core: setup ## run the tests of the recipes, etcd and ZooKeeper that "make test" omits, except the delivery tests
	SKIP="^TestDelivery\$$|$$(./tools/essential.sh --pattern)" $(TESTS) -exec "'$(CURDIR)/tools/remaining.sh'" $(CORE)

test-compat: setup ## test the stored data, the locks and the documented programs of the latest release
	$(TESTS) -skip /^earlier- ./internal/testing/compat

check: lint lint-scripts generated modules ## run the static checks, and test the tools
	@# Build it first: two tests that did so at once could run the binary while it is being written.
	$(GO) -C tools tool -n gotestsum >/dev/null
	$(GO) -C tools test -count 1 ./stages ./versions ./jsondoc ./scripts ./mutate

test-stores: setup ## run every test of the drivers and the CLI
	$(TESTS) $(DRIVERS)

test-system: setup ## run every test of the other packages: the console, documentation, compatibility and chaos smoke tests
	$(TESTS) $$($(GO) list -e ./console ./internal/testing/... ./... | grep -vxF "$$($(GO) list -e $(DRIVERS) $(RECIPES))")

test-race: setup-essential ## run the recipes' tests and the drivers' concurrency tests with the race detector
	failed=0; \
	$(TESTS) $(RACE) $(RECIPES) || failed=1; \
	$(TESTS) $(RACE) -short ./ratelimit || failed=1; \
	$(TESTS) $(RACE) -run '$(RACY)' ./etcd ./zk && exit $$failed

test-current: override MODFILE = current.mod
test-current: setup ## vet everything, run the essential tests and test the packages with the dependencies of a release
	failed=0; \
	$(GO) vet $(CURRENT) ./... || failed=1; \
	./tools/essential.sh $(TESTS) ./sqldb/mysql ./k8s ./dynamodb || failed=1; \
	$(TESTS) $(ADAPTERS) || failed=1; \
	cd tools/release && ../tests.sh -timeout $(TIMEOUT) . && exit $$failed

mutants: setup-essential ## remove each safety guard in tools/mutate/guards, and fail unless its test then fails
	$(GO) -C tools run ./mutate

sim: ## simulate SEEDS combinations of features and faults, and write the histories of failures into bin/sim
	@SIM_SEED='$(SEED)' SIM_SEEDS='$(SEEDS)' SIM_COUNT='$(COUNT)' SIM_DIR="$$PWD/bin/sim" \
		$(GO) -C chaos/internal/sim test -vet off -timeout 0 -run '^TestSeeds$$'

soak: $(if $(filter ./... ./k8s% ./cmd/... ./cmd/internal/cli%,$(PKG)),kubernetes) $(if $(filter ./... ./cmd/... ./cmd/internal/proxytest,$(PKG)),oauth2-proxy)
soak: setup vet ## run the long tests with the race detector; PKG='./etcd ./chaos' selects packages
	$(if $(filter-out ./chaos,$(PKG)),SOAK=1 $(TESTS) -p 1 -count $(COUNT) $(RACE) -skip '$(FAULTS)' $(filter-out ./chaos,$(PKG)))
	$(if $(filter ./... ./chaos ./chaos/...,$(PKG)),SOAK=1 CHAOS_SEED=$(SOAK_SEED) $(TESTS) -count $(COUNT) -run '$(FAULTS)' ./chaos)
	$(if $(filter ./...,$(PKG)),SOAK=1 $(GO) -C tools/release test -count 1 -timeout $(TIMEOUT) .)
	$(if $(SOAK_STORES),$(GO) -C tools run ./versions -soak $(SOAK_STORES))

versions: setup ## test the oldest, recommended and newest servers of each store, and update docs/reference/stores.md; STORES selects some
	$(GO) -C tools run ./versions $(STORES)

fuzz: ## fuzz every parser for FUZZ seconds in total
	./tools/fuzz.sh $(FUZZ)

setup: ## install missing test servers and tools
	./tools/setup.sh

setup-essential: ## install only what "make test" needs
	./tools/setup.sh essential

kubernetes: ## build the Kubernetes API server for tests, once, into the user's cache directory
	./tools/kubernetes.sh build

oauth2-proxy: ## build oauth2-proxy for tests, once, into the user's cache directory
	./tools/oauth2-proxy.sh build

vet: # the libraries must also compile on 32-bit platforms
	$(GO) vet ./...
	GOARCH=386 $(GO) build ./recipes/... ./etcd ./zk

# The compatibility tests' writer compiles only against released code, so it is linted in a workspace with the latest release.
WRITER = $(CURDIR)/internal/testing/compat/testdata/writer
LATEST = $(shell grep -m 1 '^| \[*v[0-9]' docs/reference/compatibility.md | cut -d '`' -f 2)
lint:
	lint=$$($(TOOL) -n golangci-lint) || exit; failed=0; \
	for module in . tools tools/release; do (cd $$module && "$$lint" run ./...) || failed=1; done; \
	work=$$(mktemp -d); $(GO) -C "$$work" work init "$$(./tools/checkout.sh $(LATEST))" '$(WRITER)' && \
		(cd '$(WRITER)' && GOWORK="$$work/go.work" "$$lint" run ./...) || failed=1; \
	rm -r "$$work"; exit $$failed

lint-scripts: ## lint and type-check the Python, JavaScript and shell scripts
	./tools/setup.sh linters
	./tools/scripts/lint.sh

generate: ## generate Go files from the templates, and the CLI, JSON and permission references from the code
	$(GO) generate ./...
	$(GO) -C tools run ./jsondoc

generated: generate ## fail if generated files are out of date
	git diff --exit-code -- '*_templ.go' docs/reference/cli/commands.md docs/reference/json.md docs/reference/permissions.md

modules: ## fail if a modfile is not tidy, go.mod exceeds tools/floors/floors.txt, or current.mod is older than go.mod
	$(GO) mod tidy -diff
	$(GO) mod tidy -diff $(CURRENT)
	$(GO) -C tools/release mod tidy -diff
	$(GO) -C tools test ./floors
	$(GO) -C tools run ./floors

tidy: ## tidy go.mod and current.mod after a change of imports
	$(GO) mod tidy
	$(GO) mod tidy $(CURRENT)

update: ## upgrade the dependencies in current.mod; go.mod does not change
	./tools/update.sh

vuln: ## fail if lockctl calls code with a known vulnerability, with either modfile
	$(GO) -C tools run ./floors -vuln -db '$(VULNDB)'

# The benchmarks build the CLI, which must use the same dependencies.
BENCH = GOFLAGS="$$($(GO) env GOFLAGS) $(CURRENT)" $(GO) run ./bench
bench: ## benchmark against other libraries, and write the reports into bin/
	mkdir -p bin
	$(BENCH) -nodes 1,3 -o bin/performance.md
	$(BENCH) rates -o bin/performance-rates.md
	$(BENCH) growth -o bin/performance-growth.md
	$(BENCH) recipes -o bin/performance-recipes.md
	$(BENCH) ttl >bin/performance-ttl.md
	$(BENCH) http -o bin/performance-http.md

figures: setup ## run the benchmarks that docs/design/performance.md publishes, and write the reports into bin/figures
	./tools/figures.sh

chaos: setup ## inject faults into an ENGINE (etcd, zookeeper, postgres, postgres-standby, mariadb or redis) with a PROFILE (fast or stock) for DURATION, and write REPORT
	$(GO) run -modfile=$(MODFILE) ./chaos -engine $(ENGINE) -profile $(PROFILE) -duration $(DURATION) -seed $(or $(SEED),0) -report $(REPORT)

cluster-up: ## start etcd and ZooKeeper clusters and the console in containers
	./compose/cluster.sh up

cluster-down: ## remove those containers and their data
	./compose/cluster.sh down

cluster-test: ## inject faults into both clusters in containers, and write the logs and reports into bin/cluster-test
	@CGO_ENABLED=0 $(GO) build $(CURRENT) -o bin/chaos ./chaos
	@rm -rf bin/cluster-test
	@exec bin/chaos -cluster compose -engine all -each -duration 0 -seed $(or $(SEED),0) -dir bin/cluster-test -report bin/cluster-test/report.html

clean:
	rm -rf bin dist
