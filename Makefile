# Each line with "##" is the help text of its target. `make` alone prints them.
.DEFAULT_GOAL := help

# demo and test set no compiler flags, so that `go install` and `go test` reuse what they have compiled.
# All clones share the tools in CACHE.
CACHE        := $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/starling
LINT_VERSION := v2.15.0
LINT         := $(CACHE)/golangci-lint-$(LINT_VERSION)/golangci-lint
VALE_VERSION := v3.26.0
VALE         := $(CACHE)/vale-$(VALE_VERSION)/vale
GOTESTSUM_VERSION := v1.13.0
GOTESTSUM         := $(CACHE)/gotestsum-$(GOTESTSUM_VERSION)/gotestsum

# Every target that runs Go tests uses GOTEST. `make lint` does what go vet does. Example: make test TESTFLAGS=-count=1
# -short=false adds the long parts, which a plain `go test` omits. A target can omit them again with -short.
# .ci/run sets JUNIT, the prefix of the report files of all languages.
GOTEST = $(if $(JUNIT),$(GOTESTSUM) --hide-summary skipped --junitfile "$$(mktemp $(JUNIT).XXXXXX.go.xml)" --,go test) \
	-short=false -vet=off -timeout 60m $(TESTFLAGS)
# Container images often set this. Tests start Python hundreds of times, and each start would compile the library again.
unexport PYTHONDONTWRITEBYTECODE
# any joins the names of tests to a pattern for -run.
any = $(subst $() ,|,$(1))

# Each target with a help text is phony.
.PHONY: node-build gotestsum $(shell sed -n 's/^\([a-z0-9-]*\):.*\#\# .*/\1/p' Makefile)

help: ## print this list
	@awk -F ':.*## ' '/^##@ /{ print "\n" substr($$0, 5) } /^[a-z0-9-]+:.*## / { printf "  make %-17s  %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

##@ Every day. Times are for two cores; the first run also downloads and compiles the dependencies (5 minutes more).

demo: ## start five sidecars, kill one, pause one, and show the results of a call (10 seconds)
	@dir=$$(mktemp -d) && trap 'rm -rf "$$dir"' EXIT && trap 'exit 130' INT TERM HUP && \
	go build -buildvcs=false -o "$$dir/starling" ./cmd/starling && "$$dir/starling" demo

chat: ## start a chat on three instances with Socket.IO, and print their addresses (needs Node 20)
chat: node-build examples/chat/node_modules/.package-lock.json
	@cd examples/chat && PATH=$(CURDIR)/bin:$$PATH node start.js

# Tests have small heaps and much garbage. Sidecar processes do not inherit this setting.
test scenarios simulator all race race-all chart-test: export GOGC ?= 400

# packages returns the packages of this module, except those that match some patterns.
packages = $(filter-out $(1),$(patsubst github.com/starlingmesh/starling%,.%,$(shell go list -e -find ./...)))
# Packages start in the given order. These mostly wait for the real clock, and would leave the cores idle at the end.
WAITING := ./strategies/... ./overlay/overlaytest

# -short selects the quick part of every test. .ci/run names in ELSEWHERE the packages that another stage runs in full.
test: ## run the quick tests of every package (5 minutes)
	@$(GOTEST) -short -p 6 -ldflags='-s -w' $(WAITING) $(call packages,$(ELSEWHERE))

check: ## before a commit: lint, check the generated files, and run the quick tests (a minute more than test)
check: lint test
	cd charts/test && go test -run IsCurrent .
	@echo ok

lint: ## run golangci-lint for code and Vale for text, which are built once into ~/.cache (20 seconds)
lint: $(LINT) prose style
	$(LINT) run --allow-serial-runners ./...

style: $(LINT) ## check that new Go lines have at most 120 columns (5 seconds)
	for module in . bench bench/apps/dskit charts/test tests/e2e tests/e2e/kube; do \
		(cd $$module && $(LINT) run --allow-serial-runners -c $(CURDIR)/.golangci-new.yml ./...) || exit; \
	done

# Vale cannot read Go strings. A test writes them to bin/messages.txt, with file names as headings.
prose: $(VALE)
	$(VALE) --output line $(TEXT)
	$(VALE) --output line $$(git ls-files '*.go' ':!tests/e2e/kube/servers') # comments; a change in tests/e2e/kube/servers builds Kubernetes again
	mkdir -p bin && go test -vet=off -count=1 ./tests/repocheck -run TestMessagesAreListed -messages $(CURDIR)/bin/messages.txt
	grep -v '^\[' bin/messages.txt | $(VALE) --output line --ext .txt
TEXT := README.md SECURITY.md ARCHITECTURE.md CONTRIBUTING.md CHANGELOG.md config.example.yaml docs charts/starling overlay/wire rpc/client/README.md rpc/starling/v1 spec

$(LINT):
	GOBIN=$(@D) go install github.com/golangci/golangci-lint/v2/cmd/golangci-lint@$(LINT_VERSION)

$(VALE): # it contains parsers in C, which take a few minutes to compile
	GOBIN=$(@D) go install github.com/vale-cli/vale/v3/cmd/vale@$(VALE_VERSION)

gotestsum: $(GOTESTSUM)
$(GOTESTSUM):
	GOBIN=$(@D) go install gotest.tools/gotestsum@$(GOTESTSUM_VERSION)

generate: ## write the generated code, configuration reference, and the chart's README and schema
	go generate ./rpc/starling/v1 # first, because the other generators are tests that compile only with this code
	go generate ./...
	cd charts/test && go generate .

image: ## write the container image to bin/starling.tar, without Docker (NAME=registry/name:tag, ARCH=amd64, VERSION=…)
	go run ./release/image $(if $(NAME),-name $(NAME)) $(if $(ARCH),-arch $(ARCH)) $(if $(VERSION),-version $(VERSION))

release: ## write binaries, wheels, npm and Linux packages, image and chart to dist/ (VERSION=1.0.0-rc.1, PLATFORMS=linux/amd64; 3 minutes for each platform)
	release/build $(VERSION)

##@ Complete tests. CI runs a part of them with .ci/run.

verify: ## run lint, test and all parts below, and install what they need (over 3 hours; as root)
	.ci/run --all

coverage: ## compare the statement coverage of test and verify for each package (15 minutes)
	.ci/coverage

test-busy: ## run the quick tests three times while other processes use all cores (over 15 minutes; TARGET=race, RUNS=10, LOOPS=2)
	.ci/busy

soak: ## run what is too long for verify, see CONTRIBUTING.md (hours; PART=name for one part)
	.ci/soak $(PART)

# BENCHFLAGS="-workloads typical -starling ..,../../other" compares two source trees in one workload. BENCHFLAGS=-help prints all options.
bench: ## compare the speed with NATS, Redis and dskit (10 minutes; N=32 for another number of nodes; as root; needs redis-server, iproute2, Python and Node)
	cd bench && go run . $(if $(N),-n $(N)) $(BENCHFLAGS)

# BENCHFLAGS="-systems starling -n 50 -simulated= -played= -embedded=" runs a part. BENCHFLAGS=-help prints all options.
bench-scale: ## measure 10 and 100 nodes beside Serf, NATS and Erlang, and sidecars among 2,000 fake members (45 minutes; as root; needs iproute2 and erlang-base)
	cd bench && go run . scale $(BENCHFLAGS)

# BENCHFLAGS="-systems starling -operations partition-5 -seeds 1" runs a part. BENCHFLAGS=-help prints all options.
bench-outages: ## compare how right caches stay in outages with Starling, a loop, NATS and JetStream (15 minutes; as root; installs what is missing)
	@command -v ip >/dev/null || { apt-get update -q && apt-get install -qy --no-install-recommends iproute2; }
	cd bench && go run . outages $(BENCHFLAGS)

bench-socketio: ## compare the Socket.IO adapter with the Redis adapter (2 minutes; ROUNDS=9; needs Node 20 and redis-server)
bench-socketio: node-build
	PATH=$(CURDIR)/bin:$$PATH node clients/node/dist/bench/socket.io.js

bench-channels: ## compare the layer for Django Channels with both layers of channels_redis (2 minutes; BENCHFLAGS=--help; needs redis-server)
bench-channels: clients/python/.venv/installed
	go build -buildvcs=false -o bin/starling ./cmd/starling
	PATH=$(CURDIR)/bin:$$PATH clients/python/.venv/bin/python clients/python/bench/layers.py $(BENCHFLAGS)

vulnerabilities: ## search for known vulnerabilities in the code and its libraries (1 minute; needs vuln.go.dev)
	go run golang.org/x/vuln/cmd/govulncheck@v1.11.0 ./...

##@ Parts of make verify. Times above 3 minutes are those beside another part; a part alone is faster.

# No test of the next two targets starts a program or depends on the real clock. So Go's cache may skip them, and .ci/run may
# give them almost no processor time.
scenarios: ## run whole nodes in virtual time, at full size (3 minutes)
	$(GOTEST) ./cmd/starling/scenarios

simulator: ## run in full the simulator (random clusters with faults, members that lie) and the injection into random manifests
	$(GOTEST) ./overlay/internal/sim ./cmd/starling/inject

all: ## run the tests of every package in full, with the state explorer and the figures, but not the load tests (20 minutes)
	$(GOTEST) $(call packages,%/loadtest)

# By default, each process that was built with -race sleeps for a second before it exits, and maps new pages for each large buffer.
race race-all: export GORACE := atexit_sleep_ms=0 clear_shadow_mmap_threshold=1073741824
# The arithmetic of handshakes and signatures shares no memory, and is not instrumented. That saves 45 % of the CPU time of
# the tests of ./overlay. clustertest builds sidecars with the same flags.
race race-all: export RACE_FLAGS := $(patsubst %,-gcflags=crypto/%=-race=false,ecdh $(addprefix internal/fips140/,edwards25519/... mlkem nistec/...))
# -cpu 1: the race detector of Go 1.26 can crash if two threads fire timers in virtual time at once (go.dev/issue/78156). It finds races by the order of events, also on one core.
RACE = $(GOTEST) -count=1 -race $(RACE_FLAGS) -p 4 -parallel 4 -cpu 1

race: ## run the quick tests of the packages that own goroutines, and some scenarios, with the race detector (3 minutes)
	@failed=0; \
	$(RACE) -short $(WAITING) $(filter-out ./cmd/starling ./clients/% %/inject %/localcluster %/processes %/clustertest %/loadtest %/history,$(CONCURRENT)) || failed=1; \
	$(RACE) -short ./cmd/starling/scenarios -run '$(call any,$(RACE_SCENARIOS))' && exit $$failed
# The packages that start goroutines. The target race omits those whose tests mostly run sidecar processes or whole clusters.
CONCURRENT = $(filter $(shell git grep -lE --untracked '^\s*go |\.Go\b|AfterFunc' -- '*.go' ':!*_test.go' | sed 's|^|./|; s|/[^/]*$$||'),$(packages))
# One each for calls, messages, entries, roles, the gateway, a reload and a node that leaves.
RACE_SCENARIOS := TestACallerThatGivesUpStopsTheHandlers TestAllKindsOfMessagesKeepTheirOrder \
	TestSettingsAndCountersSurviveWhenAllNodesStop TestLeadersDoNotOverlapDuringAnOrderlyReplacement \
	TestPurgesSurviveTheirCallerAndAnInstanceThatHangs TestAMistakeInARouteStopsNeitherATokenNorAStart \
	TestALeavingNodeLosesNoAcknowledgedWrite

# The race detector would find nothing in the state machines of the overlay, the simulator and repocheck, which have no goroutines.
race-all: ## run everything that has goroutines in full with the race detector (1 hour)
	$(RACE) $(WAITING) ./overlay/internal/link $(call packages,./overlay/internal/% %/loadtest %/inject %/config %/repocheck)

# The table in the changelog has the newest release first.
RELEASES = $(shell sed -n 's/^| \([0-9.]*\) | `.*` |$$/\1/p' CHANGELOG.md)

compat: ## check that programs, pages, files and sidecars of each release work with the working tree (over an hour; RELEASES=0.2.0 for one; needs the git history, Python and Node)
compat: node-build clients/python/.venv/installed
	@[ "$(RELEASES)" ] || { echo "CHANGELOG.md has no table of releases"; exit 1; }
	failed=0; for release in $(RELEASES); do \
		$(GOTEST) -count=1 -parallel 8 $(COMPATFLAGS) ./tests/compat -release $$release || failed=1; \
	done; exit $$failed

compat-last: ## the same for the last release, with only the quick conformance scenarios of its libraries (2 minutes)
	$(MAKE) compat RELEASES=$(firstword $(RELEASES)) COMPATFLAGS=-short

loadtest: ## run the tests with 64 processes, which need the machine for themselves (3 minutes)
	$(GOTEST) -p 1 -count=1 -v ./tests/loadtest

spec: ## check the TLA+ models in spec/ and their mutations (12 minutes of CPU time; needs Java 17)
	spec/run

chart-test: ## render the Helm chart and validate it against the Kubernetes types (1 minute)
	cd charts/test && go vet . && $(GOTEST) -count=1 .

platforms: ## vet the Go libraries for Windows and macOS, and build the client without gRPC (8 minutes the first time)
	for system in windows darwin; do GOOS=$$system go vet . ./rpc/client/clienttest || exit; done
	go build -tags starling_nogrpc ./rpc/client

vet-modules: $(LINT) ## vet the modules of the end-to-end tests; lint and test those of the benchmark
	for module in tests/e2e tests/e2e/kube; do go vet -C $$module ./... || exit; done
	for module in bench bench/apps/dskit; do (cd $$module && $(LINT) run --allow-serial-runners ./...) || exit; done
	cd bench && $(GOTEST) . ./outages

kubernetes: ## install the chart, inject sidecars and make a rolling restart on a real Kubernetes cluster (as root; installs what is missing)
	@for test in $(ON_KUBERNETES); do grep -q "^func $$test(" tests/e2e/kube/cluster/*_test.go || { echo "there is no test $$test"; exit 1; }; done
	cd tests/e2e/kube && STARLING_E2E_IMAGE=native $(GOTEST) -count=1 -v ./cluster -run '$(call any,$(ON_KUBERNETES))'
ON_KUBERNETES := TestAnInstallationWithDefaultsWorks TestServicesJoinByLabelAndByInject TestARollingRestartUnderLoadLosesNothing \
	TestAPurgeOfTheRecipeReachesEachPodAlsoAfterAnOutage TestAnUpgradeWithCertificatesJoinsTheNamespaces \
	TestATrialCanBeUndoneBeforeTheTemplatesAreUsed

e2e: ## test with real networks, name servers and a Kubernetes cluster (45 minutes; as root; installs what is missing)
	failed=0; \
	(cd tests/e2e && $(GOTEST) -p 1 -parallel 8 -count=1 -v ./...) || failed=1; \
	(cd tests/e2e/kube && $(GOTEST) -p 1 -parallel 8 -count=1 -v . ./cluster) || failed=1; \
	exit $$failed

servers: ## build Kubernetes, CoreDNS, Helm and cert-manager for e2e into ~/.cache, and print their paths (9 minutes, once)
	@go run -C tests/e2e/kube ./build/program

release-test: ## build a release, install it in each documented way, and publish it to registries on loopback (35 minutes; as root)
release-test: node-tools
	release/test

recipes: ## test the client libraries for Python and Node, and run the pages that use them (3 minutes)
recipes: python node chat-test
	$(GOTEST) -count=1 -v ./cmd/starling -run '$(call any,$(addprefix TestDocs/,$(RECIPES)))'
RECIPES = $(shell git grep -l --untracked '^<!-- run clients -->' -- '*.md')

conformance: ## run the same scenarios with each client library and with plain HTTP (10 minutes; SDK=python for one; needs Python 3.10 and Node 20)
	$(GOTEST) -count=1 -parallel 8 ./clients/conformance -sdk $(or $(SDK),all)

conformance-quick: ## the same only with Go, Python and Node, without asyncio, plain HTTP and the imitation sidecars
	$(GOTEST) -count=1 -parallel 8 ./clients/conformance -sdk all -run 'TestConformance/^(go|python|node)$$'

python: ## lint and test the Python library in an environment of its own (1 minute; needs Python 3.10)
python: clients/python/.venv/installed
	cd clients/python && $(PYTHON_TOOLS)/bin/ruff check . && $(PYTHON_TOOLS)/bin/ruff format --check . && .venv/bin/python -m mypy --cache-dir $(PYTHON_TOOLS)/mypy/library
	$(PYTHON_TOOLS)/bin/ruff check --no-cache --config clients/python/pyproject.toml .ci release tests/compat
	$(PYTHON_TOOLS)/bin/mypy --strict --cache-dir $(PYTHON_TOOLS)/mypy/scripts .ci/report.py release/package.py release/registries.py tests/compat/testdata/surface.py
	go build -buildvcs=false -o bin/starling ./cmd/starling
	cd clients/python && PATH=$(CURDIR)/bin:$$PATH .venv/bin/python -m pytest -q -n 4 -k 'not with_redis' $(if $(JUNIT),--junitxml=$(JUNIT).python.xml)

python-variants: ## test the Python library with the servers and Celery pools that CI has no time for (1 minute)
python-variants: clients/python/.venv/installed
	go build -buildvcs=false -o bin/starling ./cmd/starling
	cd clients/python && PATH=$(CURDIR)/bin:$$PATH .venv/bin/python -m pytest -q -n 4 -m variant $(if $(JUNIT),--junitxml=$(JUNIT).variants.xml)

channels-redis: ## run the tests of the layer for Django Channels with channels_redis, to show that they are fair, and python-variants (1 minute; needs redis-server)
channels-redis: python-variants
	cd clients/python && .venv/bin/python -m pytest -q -n 2 -k with_redis $(if $(JUNIT),--junitxml=$(JUNIT).python.xml)

# The libraries and tools are installed once for each Python and pyproject.toml. The environment of a clone adds only the package.
PYTHON_TOOLS := $(CACHE)/python-$(firstword $(shell (python3 -VV; grep -v '^version' clients/python/pyproject.toml) 2>/dev/null | cksum))
SITE_PACKAGES := -c 'import site; print(site.getsitepackages()[0])'

$(PYTHON_TOOLS)/installed:
	python3 -m venv $(@D)
	$(@D)/bin/pip install --quiet './clients/python[dev]' hatchling editables
	$(@D)/bin/pip uninstall --quiet --yes starlingmesh
	touch $@

clients/python/.venv/installed: clients/python/pyproject.toml $(PYTHON_TOOLS)/installed
	python3 -m venv --clear --without-pip $(@D)
	$(PYTHON_TOOLS)/bin/python $(SITE_PACKAGES) >"$$($(@D)/bin/python $(SITE_PACKAGES))/tools.pth"
	$(@D)/bin/python -m pip install --quiet --no-deps --no-build-isolation --editable clients/python
	touch $@

node: ## lint and test the Node library, and install it in an empty directory (1 minute; needs Node 20 and redis-server)
node: node-build
	cd clients/node && npm run lint && PATH=$(CURDIR)/bin:$$PATH $(if $(JUNIT),$(NODE_REPORTS)) npm test
NODE_REPORTS = NODE_OPTIONS='--test-reporter=spec --test-reporter-destination=stdout --test-reporter=junit --test-reporter-destination=$(JUNIT).node.xml'

node-tools: ## test the Node package with TypeScript 5, Jest, NestJS, Next.js and bundlers, which it downloads (4 minutes)
node-tools: node-build
	cd clients/node && PATH=$(CURDIR)/bin:$$PATH npm run test:tools

chat-test: ## lint the chat example, and drive it in a browser (15 seconds; needs Node 20 and chromium)
chat-test: node-build examples/chat/node_modules/.package-lock.json
	cd examples/chat && export PATH=$(CURDIR)/bin:$(CURDIR)/clients/node/node_modules/.bin:$$PATH && \
	biome check --error-on-warnings && tsc && $(if $(JUNIT),$(subst .node.xml,.chat.xml,$(NODE_REPORTS))) npm test

node-build: clients/node/node_modules/.package-lock.json
	go build -buildvcs=false -o bin/starling ./cmd/starling
	cd clients/node && npm run --silent build

%/node_modules/.package-lock.json: %/package-lock.json
	cd $* && npm ci --prefer-offline --ignore-scripts --no-fund --no-audit
