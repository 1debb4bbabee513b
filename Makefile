# rmq: build, test, measure. `make help` lists the common targets, `make help-all` all of them.

GO          ?= go
# The timeout is for tests that hang: a slow machine is no fault. Compiler and linker are a fifth faster with GOGC.
GOFLAGS_TEST = -p 4 -timeout 15m -toolexec 'env GOGC=400'
BIN          = bin
STARTED      = $(notdir $(wildcard cmd/mq*))
PREFIX      ?= /usr/local
ARCHS       ?= amd64 arm64
OSES        ?= linux darwin windows
FUZZ        ?= .
TRIALS      ?= 100

# The target lint looks at more, and once: each kind of test build would look at every dependency anew.
export GOFLAGS := $(shell $(GO) env GOFLAGS 2>/dev/null) -vet=off
# What is tested and measured is built like what is packaged. With cgo a broker cannot set its timer slack.
export CGO_ENABLED = 0

.DEFAULT_GOAL := help
REF         ?= HEAD
RELEASED     = 96aa08e 78ad959 6f888b8 93a815b 889325c 1d9181f
BENCH       ?= .
COUNT       ?= 6
BENCHTIME   ?= 1s
TOOL         = $(GO) tool -modfile=tools/go.mod

.PHONY: help help-all build programs install package package-test man bench-quick growth bench-grpc topics test test-long race race-short vet api compat-stores lint fmt fmt-check tidy tidy-check generate proto fuzz fuzz-smoke metamorphic mutate \
	crash guides manuals procedures bench bench-process bench-compare bench-against browser e2e cover clean ci clean-tree go-version

# The targets that `make help` lists, in this order.
COMMON       = build test bench-quick install man package fmt lint race ci clean help-all
LIST_TARGETS = awk -F':.*\#\# ' '/^[a-z0-9-]+:.*\#\# / {printf "  %-20s %s\n", $$1, $$2}'

help: ## list the common targets
	@for target in $(COMMON); do grep -h "^$$target:" $(MAKEFILE_LIST); done | $(LIST_TARGETS)

help-all: ## list every target: fault tests, fuzzing, interoperability, more benchmarks
	@cat $(MAKEFILE_LIST) | $(LIST_TARGETS)

go-version:
	@command -v $(GO) >/dev/null || { echo "make: no Go found: install Go 1.26 or later and put it on PATH"; exit 1; }
	@$(GO) version | awk '{split(substr($$3,3),v,"."); if (v[1]<1 || v[1]==1 && v[2]<26) {print "make: " $$3 " is too old: install Go 1.26 or later"; exit 1}}'

build: programs ## build every command into bin/
	$(GO) build -buildvcs=auto -o $(BIN)/ ./cmd/rmqbench

programs: go-version # the servers and their tools, without the benchmark
	@mkdir -p $(BIN)/programs
	$(GO) build -buildvcs=auto -o $(BIN)/programs/ ./cmd/mq...
	@for name in $(STARTED); do install -m 755 deploy/start.sh $(BIN)/$$name || exit 1; done
	@install -m 755 deploy/tools.sh $(BIN)

install: build man ## programs, manual pages and systemd units below PREFIX=/usr/local; DESTDIR for packagers
	install -d $(DESTDIR)$(PREFIX)/bin $(DESTDIR)$(PREFIX)/libexec/rmq $(DESTDIR)$(PREFIX)/share/man/man1 $(DESTDIR)$(PREFIX)/share/doc/rmq
	install -m 755 $(addprefix $(BIN)/,$(STARTED) rmqbench tools.sh) $(DESTDIR)$(PREFIX)/bin
	install -m 755 $(addprefix $(BIN)/programs/,$(STARTED)) $(DESTDIR)$(PREFIX)/libexec/rmq
	install -m 644 $(BIN)/man/* $(DESTDIR)$(PREFIX)/share/man/man1
	cp -RL conf deploy $(DESTDIR)$(PREFIX)/share/doc/rmq

package: build ## archives for Linux, macOS and Windows, .deb, .rpm, container image, list of parts and checksums, into dist/; OSES=linux ARCHS=amd64 takes some
	rm -rf dist && mkdir -p dist
	for os in $(sort linux $(OSES)); do for arch in $(ARCHS); do \
		GOOS=$$os GOARCH=$$arch $(GO) build -buildvcs=auto -trimpath -ldflags='-s -w' -o dist/programs/$$os-$$arch/ ./cmd/... || exit 1; done; done
	cd tools/package && $(GO) run . -version "$$(../../$(BIN)/mqbroker --version | cut -d' ' -f2)" -date "$$(git log -1 --format=%ct)" -source ../.. -programs ../../dist/programs -out ../../dist
	rm -r dist/programs

package-test: ## install the packages of this machine's architecture and run what is in them
	$(MAKE) package OSES=linux ARCHS=$$($(GO) env GOARCH)
	cd tools/package && $(GO) vet . && $(GO) test -count 1 .

man: build ## manual pages of mqadmin, into bin/man
	$(BIN)/mqadmin man $(BIN)/man

bench-quick: build ## measure flush × replication in under 90 s, and write report.html under results/
	$(BIN)/rmqbench run --quick

# Left to test-long, which CI runs: packages whose tests measure real servers, and sweeps and long random runs of the others.
LONG_PACKAGES = bench/driver/embedded bench/driver/wire bench/failover bench/probe cmd/rmqbench test/hosts test/plugin
LONG_TESTS    = EveryCallFails PowerCutAtEveryCall QueuePowerCut QueueJournalOutlivesKills StockCheckpointIsBehind CopiesModel
LONG_TESTS   += RandomDamage BadRequests RegisterManyTopics Chaos RandomLives ConvertRecorded ConsoleInBrowser ConsoleTeamsInBrowser Guides
LONG_TESTS   += HTMLPicture CompareAnswer ExitCodes EqualRunsSeldomFail IntervalsCoverWhatTheySay OwnDiskMisreads
LONG_TESTS   += AccessModel AdmissionAfterRotation AdmissionByFiles AdmissionOfLaggingSlave AdmissionWithoutSecret
LONG_TESTS   += LastingFaults GroupsOfOthers ServerThatIsLate WarmServerIsMeasured ServerServesAllBlocks
empty        :=
either        = ($(subst $(empty) $(empty),|,$(strip $(1))))
LONG          = Test$(call either,$(LONG_TESTS))
IS_LONG       = '^rmq/$(call either,$(LONG_PACKAGES))(/|$$)'

test: go-version ## every fast test, at most 4 minutes on 2 cores
	$(if $(SYSTEM_PACKAGES),@echo "make test: the tests of other packages need Linux and are skipped")
	$(GO) test $(GOFLAGS_TEST) -skip '^$(LONG)$$' $(or $(SYSTEM_PACKAGES),$$($(GO) list ./... | grep -vE $(IS_LONG)))
	$(if $(SYSTEM_PACKAGES),,$(MAKE) client-sim-short)

# LONG_PACKAGES measure for a fraction of a second. Beside each other, a run may get no response in that time.
test-long: go-version sshd ## the tests that make test leaves out
	$(GO) test $(GOFLAGS_TEST) -p 1 $(LONG_PACKAGES:%=./%/...)
	$(GO) test $(GOFLAGS_TEST) -run '^$(LONG)$$' \
		$$(git grep -lE '^func $(LONG)\(' -- '*_test.go' | xargs -n1 dirname | sort -u | sed 's|^|rmq/|' | grep -vE $(IS_LONG))

.PHONY: sshd hosts-test
sshd: # for the tests across hosts, which need root anyway; no service is started
	@[ "$$(id -u)" != 0 ] || ! command -v apt-get >/dev/null || { [ -x /usr/sbin/sshd ] && command -v ssh ip >/dev/null; } || \
		{ [ -x /usr/sbin/sshd ] || { mkdir -p /etc/ssh && touch /etc/ssh/sshd_not_to_be_run; }; \
		apt-get update -qq && apt-get install -y -qq --no-install-recommends openssh-server openssh-client iproute2 >/dev/null; }

hosts-test: go-version sshd ## rmqbench through a real sshd in network namespaces, and with a link between replicas (needs root)
	RMQ_HOSTS=all $(GO) test -count=1 ./test/hosts

.PHONY: bucket-test
bucket-test: go-version peer-seaweedfs ## the tests of buckets against SeaweedFS
	$(GO) test -tags seaweedfs -count=1 ./internal/lab/seaweed

vet: go-version # a quick part of lint
	$(GO) vet ./...

# Sweeps over every call of the disk say nothing under the race detector, and StopUnderLoad needs clients at full speed.
# ManyLargeSends tests sizes: with shadow memory it touches 1.4 GiB, and beside other packages its calls time out.
# These tests are bound by CPU, so no more packages run at once than there are cores, which is the default.
RACE         = CGO_ENABLED=1 GORACE="suppressions='$(CURDIR)/tools/race.supp' $$GORACE" \
	$(GO) test -race -short -timeout 20m -skip 'EveryCall|PowerCut|OutlivesKills|StopUnderLoad|WritesAgainUnderLoad|ManyLargeSends$(RACE_SKIP)'

race: ## the tests of what has goroutines, under the race detector
	$(RACE) $$($(GO) list ./internal/... | grep -v archtest) \
		./message ./engine/... ./remoting ./namesrv ./broker/... ./proxy ./client ./replication/... ./test/e2e ./cmd/mqnamesrv ./bench ./bench/driver/...

race-short: RACE_SKIP = |Model|Metamorphic|Kill|Random|Reopen|ReadsNothing|Misreads|Chaos
race-short: ## the same without models and random runs, for what a broker is made of; what CI runs
	$(RACE) ./engine ./engine/internal/... ./engine/mappedfile ./remoting ./namesrv ./broker/... ./proxy ./client ./replication/...

# The builds that are linted beside the default one, as SYSTEM/ARCH/TAGS. A test in internal/archtest fails for a file that is in none.
# Suites only add files. A variant replaces some, and all that imports them is analysed again: it is linted where it has changed.
LINT_SUITES   = linux/amd64/clientsim,drills,explore,interop,k8s,seaweedfs,sweep,wine
LINT_VARIANTS = linux/amd64/faults,invariants,plain,purego linux/amd64/race darwin/arm64/ windows/amd64/
LINT          = $$($(GO) -C $(CURDIR) tool -modfile=tools/lint/go.mod -n golangci-lint) run
LINT_TAGGED   = GO="$(GO)" tools/lint/tagged.sh

# Tags go into GOFLAGS: with --build-tags each set of them has a cache of its own. golangci-lint drops findings in assembly.
# Code that a variant leaves unused is used by the default build.
lint: go-version ## go vet and the other linters of .golangci.yml, behind every build tag; the first run takes minutes
	GOFLAGS="$$GOFLAGS -tags=clientsim" $(LINT)
	cd examples/chain && $(LINT)
	$(GO) vet $(addprefix ./,$(dir $(shell git ls-files '*.s')))
	LINT="$(LINT)" $(LINT_TAGGED) all $(lastword $(RELEASED)) $(LINT_SUITES)
	LINT="$(LINT) --disable=unused" $(LINT_TAGGED) changed $(lastword $(RELEASED)) $(LINT_VARIANTS)

fmt: ## format the code
	gofmt -w $$(git ls-files '*.go')

fmt-check:
	@bad=$$(gofmt -l $$(git ls-files '*.go')); [ -z "$$bad" ] || { echo "not formatted: $$bad"; exit 1; }

tidy: ## put go.mod in order
	$(GO) mod tidy
	$(GO) -C examples/chain mod tidy
	$(GO) -C tools/pulsar mod tidy
	$(GO) -C tools/pebble mod tidy

generate: ## run the go:generate lines
	$(GO) generate ./...

proto: ## generate the code of proxy/v2 with protoc, which Debian has in protobuf-compiler
	GOBIN=$(CURDIR)/$(BIN) $(GO) -C tools install google.golang.org/protobuf/cmd/protoc-gen-go google.golang.org/grpc/cmd/protoc-gen-go-grpc
	PATH=$(CURDIR)/$(BIN):$$PATH protoc --go_out=. --go_opt=module=rmq --go-grpc_out=. --go-grpc_opt=module=rmq proxy/v2/service.proto

tidy-check:
	$(GO) mod tidy -diff
	$(GO) -C examples/chain mod tidy -diff
	$(GO) -C tools/pulsar mod tidy -diff
	$(GO) -C tools/pebble mod tidy -diff

need-history = @for commit in $(RELEASED); do git cat-file -e $$commit^{commit} 2>/dev/null || { echo "make $@: this tree has no commit $$commit to compare with: run 'git fetch --unshallow', or use a full clone"; exit 1; }; done

api: go-version ## compare the exported Go API with that of each release in RELEASED; fails on a break
	$(need-history)
	$(GO) build -modfile=tools/go.mod -o $(BIN)/apidiff golang.org/x/exp/cmd/apidiff
	RMQ_APIDIFF=$(CURDIR)/$(BIN)/apidiff RMQ_RELEASED="$(RELEASED)" $(GO) test -count=1 -timeout 30m ./test/api

compat-stores: go-version ## have each release in RELEASED that has none yet write the sample stores that test/compat opens
	@set -e; tmp=$$(mktemp -d); trap 'rm -rf $$tmp' EXIT; for commit in $(RELEASED); do \
	out=$(CURDIR)/test/compat/testdata/released/$$commit; [ ! -d $$out ] || continue; \
	mkdir $$tmp/$$commit; git archive $$commit | tar -x -C $$tmp/$$commit; \
	mkdir -p $$tmp/$$commit/test/compat/released; cp -R test/compat/released/. $$tmp/$$commit/test/compat/released; \
	$(GO) run -C $$tmp/$$commit ./test/compat/released $$commit $$tmp/samples; mv $$tmp/samples $$out; done

fuzz: FUZZTIME ?= 10m
fuzz: FUZZCACHE = $$($(GO) env GOCACHE)/fuzz/rmq
fuzz: ## every fuzz target for FUZZTIME=10m, from where the last run ended; FUZZ=REGEXP takes some
	$(run-fuzz)

fuzz-smoke: FUZZTIME ?= 300x
fuzz-smoke: FUZZCACHE = $$tmp/cache
fuzz-smoke: ## FUZZTIME=300x executions of every fuzz target, however long a busy machine takes
	$(run-fuzz)

# One build a package, with the instrumentation of -fuzz. Minimising is bounded by runs: by default it takes up to a
# minute for each new input, and a slow target would do nothing else.
define run-fuzz
	@set -e; tmp=$$(mktemp -d); trap 'rm -rf $$tmp' EXIT; cache=$(FUZZCACHE); bad=; \
	for pkg in $$(git grep -l '^func Fuzz' -- '*_test.go' | xargs -n1 dirname | sort -u); do \
		targets=$$(cat $$pkg/*_test.go | sed -n 's/^func \(Fuzz[A-Za-z0-9_]*\)(.*/\1/p' | grep -E '$(FUZZ)') || continue; \
		$(GO) test -c -fuzz . -o $$tmp/fuzz.test ./$$pkg; \
		for f in $$targets; do \
			(cd $$pkg && $$tmp/fuzz.test -test.run '^$$' -test.fuzz "^$$f\$$" -test.fuzztime $(FUZZTIME) \
				-test.fuzzminimizetime 20x -test.fuzzcachedir $$cache/$$pkg) >$$tmp/log 2>&1 || { cat $$tmp/log; bad="$$bad $$f"; }; \
			n=$$(sed -n 's/.*execs: \([0-9]*\).*/\1/p' $$tmp/log | tail -1); \
			printf '%10d executions  %s  ./%s\n' $${n:-0} $$f $$pkg; \
		done; \
	done; [ -z "$$bad" ] || { echo "fuzz: failed:$$bad"; exit 1; }
endef

metamorphic: ## the model and metamorphic tests of the engine, of timed messages and transactions, longer
	$(GO) test -count=1 -timeout 1800s -run 'Model|Metamorphic' ./engine ./engine/internal/... ./broker/timer ./broker/transaction -rapid.checks=2000

PACKAGES ?= ./filter

mutate: ## remove TRIALS=100 statements of each of PACKAGES=./filter, one at a time, and list those that the tests do not notice
	$(GO) run ./test/mutate -n $(TRIALS) $(PACKAGES)

crash: ## TRIALS=100 SIGKILLs and 100 power cuts per flush and write mode
	RMQ_CRASH_TRIALS=$(TRIALS) $(GO) test -count=1 -v -timeout 3600s -run 'PowerCut|EveryCallFails|Kill' ./engine ./engine/internal/... ./internal/crashtest

-include test/interop/interop.mk
-include test/interop/wire/interop.mk
-include test/drills/drills.mk
-include test/explore/explore.mk
-include test/sweep/sweep.mk
-include test/clientsim/clientsim.mk
-include bench/peers/peers.mk
-include bench/report.mk
-include test/k8s/k8s.mk
-include test/portable/portable.mk

comma := ,

growth: build ## what a message costs a broker with ten times the topics, connections, messages in flight, consumer groups and log, in about 15 minutes
	$(BIN)/rmqbench sweep growth

bench-grpc: build ## the broker's CPU per message for sends, pops and receives over gRPC and remoting; PROFILES=dir keeps a CPU profile of each load; ARGS=--help
	$(BIN)/rmqbench sweep grpc $(ARGS) $(if $(PROFILES),--out=$(PROFILES) -- --profile-broker)

TOPICS_FLAGS ?=

topics: build ## throughput, p99, memory and restart from one topic to a million, rmq and the installed peers, into results/topics; ends after about 12 minutes, and resumes when it is made again; TOPICS_FLAGS=--help
	$(BIN)/rmqbench sweep topics $(patsubst ---%,--%,$(patsubst -%,--%,$(TOPICS_FLAGS)))

guides: go-version ## run the commands of the manual and of the Chinese guides as they are printed, on hosts of their own (needs root)
	@unshare --net --pid --fork --mount true 2>/dev/null || echo "* guides: NOT PLAYED, they need root and network namespaces *"
	RMQ_GUIDES=all $(GO) test -count=1 -timeout 10m -run TestGuides ./test/docs

# The manuals of 0.5, the fifth release, and of all later ones.
MANUALS ?= $(wordlist 5,$(words $(RELEASED)),$(RELEASED))

manuals: go-version ## run the commands, files and policies in the manuals of earlier releases against today's programs (needs root); FULL=1 plays every guide
	$(need-history)
	@[ -x $(HELM) ] || echo "* manuals: the chart's values are NOT CHECKED, they need Helm: run 'make k8s-install' *"
	RMQ_MANUALS="$(MANUALS)" RMQ_HELM=$(wildcard $(HELM)) $(GO) test -count=1 -timeout 30m -run TestReleasedManuals ./test/docs $(if $(FULL),-full)

procedures: go-version ## run each maintenance procedure of the manual twice, under traffic of all kinds (needs root)
	RMQ_GUIDES=procedures $(GO) test -count=1 -timeout 30m -parallel 6 -run TestProcedures ./test/docs

bench: ## the Go benchmarks, ready for benchstat; RMQ_BENCH_QUEUES=80000 for stores of the largest size
	$(GO) test -run '^$$' -bench '$(BENCH)' -count $(COUNT) -timeout 2h ./engine ./engine/internal/... ./message ./namesrv

bench-process: ## the real processes: cold start, memory, pulling a backlog, a replica that catches up or idles
	$(GO) test -run '^$$' -bench . -benchtime 3x -count $(COUNT) -timeout 2h ./bench/driver/wire

bench-compare: ## the benchmarks of REF=HEAD against the working tree, in interleaved rounds in random order, through benchstat
	@set -e; tmp=$$(mktemp -d); trap 'git worktree remove --force $$tmp/ref; rm -rf $$tmp' EXIT; \
	git worktree add -q --detach $$tmp/ref $(REF); \
	pkgs=$$(cd $$tmp/ref && git grep -l '^func Benchmark' -- engine message | xargs -n1 dirname | sort -u); for pkg in $$pkgs; do \
		$(GO) test -c -o $$tmp/new/$$pkg.test ./$$pkg; (cd $$tmp/ref && $(GO) test -c -o $$tmp/old/$$pkg.test ./$$pkg); done; \
	for i in $$(seq $(COUNT)); do for pkg in $$pkgs; do for side in $$(shuf -e old new); do \
		(cd $$pkg && $$tmp/$$side/$$pkg.test -test.run '^$$' -test.bench '$(BENCH)' -test.benchtime $(BENCHTIME)) >> $$tmp/$$side.txt; done; done; done; \
	$(TOOL) benchstat $$tmp/old.txt $$tmp/new.txt

AGAINST_FLAGS ?= --flush=async,sync --producers=4 --window=64

bench-against: build ## the broker of commit REF against this one, in short turns until it is decided, at most 3 minutes once REF is built; AGAINST_FLAGS has the matrix
	@set -e; commit=$$(git rev-parse --short $(REF)); old=$(BIN)/ref/$$commit; \
	[ -x $$old/mqbroker ] || { tmp=$$(mktemp -d); trap 'rm -rf $$tmp' EXIT; git archive $(REF) | tar -x -C $$tmp; \
		$(MAKE) -C $$tmp build BIN=$(abspath $(BIN))/ref/$$commit; }; \
	$(BIN)/rmqbench run $(if $(findstring embedded,$(AGAINST_FLAGS)),$(AGAINST_ENGINE),--broker=$$old$(comma)$(BIN)) --rate=max $(AGAINST_FLAGS)

# The engine in process is a part of rmqbench, so each build needs its own.
AGAINST_ENGINE = --against=$$old/rmqbench --reps=8 --duration=1s --warmup=500ms --settle=0s --segment=64MiB

browser: ## the console in headless Chromium; PICTURES=DIR keeps a picture of each page
	@[ -n "$$CHROMIUM" ] || command -v chromium || command -v chromium-browser || command -v google-chrome || \
		{ echo "make browser: no Chromium: install it (apt install chromium), or put its path into CHROMIUM"; exit 1; }
	$(if $(PICTURES),mkdir -p $(PICTURES) && RMQ_PICTURES=$(abspath $(PICTURES))) $(GO) test -count=1 -v -run 'TestConsole.*InBrowser' ./test/e2e

e2e: build ## the commands themselves, clusters with the Go client, then a quick run
	$(GO) test -count=1 ./cmd/... ./test/e2e
	$(BIN)/rmqbench run --quick

cover: ## statement coverage
	$(GO) test -p 2 -coverprofile=coverage.out ./... && $(GO) tool cover -func=coverage.out | tail -1

clean: ## remove what was built
	rm -rf $(BIN) dist coverage.out

clean-tree:
	@[ -z "$$(git status --porcelain)" ] || { echo "the working tree is not clean:"; git status --short; exit 1; }

ci: export RMQ_NEEDS_BROWSER = 1
ci: fmt-check test-long api tidy-check generate lint race-short fuzz-smoke explore-short sweep-short drills-short soak-short robust-short filesystems corruption-short conformance bucket-test guides interop-store interop-short test-plain cross chart-test manuals package-test k8s-short clean-tree ## what CI runs after the tests
