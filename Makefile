# rmq: build, test, measure. `make help` lists the targets.

GO          ?= go
# Compiler and linker are a quarter faster with fewer garbage collections. They write the same files.
FEWER_GCS    = GOGC=off GOMEMLIMIT=640MiB
COMPILE      = -toolexec 'env $(FEWER_GCS)'
# No speed depends on these packages, and they compile a quarter faster without inlining.
# The mix with inlined packages also tests the builds of users who pass -gcflags=-l.
NOT_INLINED  = test/... rmqtest internal/lab/sim cmd/mqadmin cmd/mqbroker cmd/mqnamesrv cmd/rmqbench
# The timeout is for tests that hang: a slow machine is no fault.
# Many packages keep all cores busy, and further threads in a compiler would only spin.
GOFLAGS_TEST = -toolexec 'env $(FEWER_GCS) GOMAXPROCS=1' -p 4 -timeout 20m $(if $(DEBUG),,$(foreach p,$(NOT_INLINED),'-gcflags=rmq/$(p)=-l -dwarf=false'))
BIN          = bin
STARTED      = $(notdir $(wildcard cmd/mq*))
PREFIX      ?= /usr/local
ARCHS       ?= amd64 arm64
OSES        ?= linux darwin windows
comma       := ,

# The target lint looks at more, and once: each kind of test build would look at every dependency anew.
# Debug information costs a sixth of a build. Profiles and stack traces need none; DEBUG=1 is for a debugger.
export GOFLAGS := $(shell $(GO) env GOFLAGS 2>/dev/null) -vet=off $(if $(DEBUG),,-gcflags=all=-dwarf=false -ldflags=-w)
# What is tested and measured is built like what is packaged. With cgo a broker cannot set its timer slack.
export CGO_ENABLED = 0

.DEFAULT_GOAL := help
RELEASED     = 96aa08e 78ad959 6f888b8 93a815b 889325c 1d9181f 0722e09
TOOL         = $(GO) tool -modfile=tools/go.mod

.PHONY: help help-all go-version history build programs install package man bench-quick test test-long ci release-check tools \
	lint fmt tidy generate proto generated api compat-stores cover clean

help-all: help suite
help:
	@cat $(MAKEFILE_LIST) | awk -F':.*## ' '/^[a-z0-9-]+:.*## / {printf "  %-20s %s\n", $$1, $$2}'

go-version:
	@command -v $(GO) >/dev/null || { echo "make: no Go found: install Go 1.27 or later and put it on PATH"; exit 1; }
	@$(GO) version | awk '{split(substr($$3,3),v,"."); if (v[1]<1 || v[1]==1 && v[2]<27) {print "make: " $$3 " is too old: install Go 1.27 or later"; exit 1}}'

history: go-version
	@for commit in $(RELEASED); do git cat-file -e $$commit^{commit} 2>/dev/null || \
		{ echo "make: this tree has no commit $$commit to compare with: run 'git fetch --unshallow', or use a full clone"; exit 1; }; done

define build-programs
	@[ -d $(BIN)/programs ] || echo "make: the first build downloads and compiles all Go modules, in about 3 minutes on 2 cores"
	@mkdir -p $(BIN)/programs
	$(GO) build $(COMPILE) -buildvcs=auto -o $(BIN)/programs/ $(1)
	@for name in $(STARTED); do install -m 755 deploy/start.sh $(BIN)/$$name || exit 1; done
	@install -m 755 deploy/tools.sh $(BIN)
	@[ ! -e .git ] || { git diff HEAD -- '*.go' '*.s' go.mod go.sum; git ls-files -z -o --exclude-standard '*.go' '*.s' | \
		xargs -0 -r -n 1 git diff --no-index /dev/null; true; } >$(BIN)/build.patch 2>/dev/null # a run of rmqbench keeps it
endef

# One build keeps all cores busy. It does not link a program that it finds up to date, so rmqbench stays there too.
build: go-version ## build every command into bin/
	$(call build-programs,./cmd/...)
	@for file in $(BIN)/programs/rmqbench*; do rm -f $(BIN)/$${file##*/}; ln $$file $(BIN) 2>/dev/null || cp $$file $(BIN); done

programs: go-version # the servers and their tools, without the benchmark
	$(call build-programs,./cmd/mq...)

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

man: build ## manual pages of mqadmin, into bin/man
	$(BIN)/mqadmin man $(BIN)/man

bench-quick: build ## measure flush × replication in under 90 s, and write report.html under results/
	$(BIN)/rmqbench run --quick

# What make test runs on other systems. The remaining tests use /proc, namespaces or GNU tools, or for Windows the paths,
# errors and mappings of Unix.
PACKAGES_windows = ./internal/wire/acl ./internal/wire/filter ./message ./internal/disk/format ./engine/internal/logmap ./engine/storetool ./internal/wire/codec \
	./internal/broker/addon/receive/lite ./internal/broker/addon/receive/pop ./internal/broker/core/tablelog ./internal/broker/addon/delay/timer ./internal/broker/addon/txn/transaction ./internal/front/scratch ./rmqtest
PACKAGES_darwin  = $(PACKAGES_windows) ./engine ./engine/internal/... ./internal/wire/remoting ./internal/broker ./client ./internal/namesrv
SYSTEM_PACKAGES := $(PACKAGES_$(shell $(GO) env GOHOSTOS 2>/dev/null))

# Cached results would skip the random tests, and the cache's check of each file that a test opens costs a tenth of their time.
test: go-version ## go test ./...: the tests that need no root, git, network or tool
	$(if $(SYSTEM_PACKAGES),@echo "make test: the tests of other packages need Linux and are skipped")
	@GOGC=400 $(GO) test $(GOFLAGS_TEST) -count=1 $(or $(SYSTEM_PACKAGES),./...)

test-long: go-version ## the tests that make test skips: real programs, sweeps, the manual's commands (needs root and make tools)
	GO='$(GO)' test/long.sh $(GOFLAGS_TEST)

CI_SUITES  = drills hardening soak matrix corruption conformance interop-store interop manuals race
# Real programs mostly wait. These parts have no real clock, and use the cores meanwhile.
CI_BETWEEN = lint api race-build suite-client-sim suite-explore suite-sweep

ci: generated ## what CI runs after make test: test-long, lint, api, and the short form of some suites
	@SHORT=1 AHEAD=interop-programs BETWEEN='$(CI_BETWEEN)' test/parts.sh "" test-long $(CI_SUITES:%=suite-%)
	@$(clean-tree)

release-check: ## every suite in full, for many hours; it resumes until the commit changes
	@test/parts.sh $(BIN)/release-check/$$(git rev-parse --short HEAD) $(addprefix suite-,$(filter-out mutate,$(SUITES)))

tools: ## install the Debian packages that make ci needs (as root); ALL=1 adds those of release-check
	@test/tools.sh $(if $(ALL),all)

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
	cd tools && $(LINT)
	$(GO) vet $(addprefix ./,$(dir $(shell git ls-files '*.s')))
	LINT="$(LINT)" $(LINT_TAGGED) all $(lastword $(RELEASED)) $(LINT_SUITES)
	LINT="$(LINT) --disable=unused" $(LINT_TAGGED) changed $(lastword $(RELEASED)) $(LINT_VARIANTS)

fmt: ## format the code
	gofmt -w $$(git ls-files '*.go')

tidy: ## put go.mod in order
	$(GO) mod tidy
	$(GO) -C examples/chain mod tidy
	$(GO) -C tools mod tidy
	$(GO) -C tools/pulsar mod tidy
	$(GO) -C tools/pebble mod tidy

generate: ## run the go:generate lines
	$(GO) generate ./...

proto: ## generate the code of internal/wire/v2 with protoc, which Debian has in protobuf-compiler
	GOBIN=$(CURDIR)/$(BIN) $(GO) -C tools install google.golang.org/protobuf/cmd/protoc-gen-go google.golang.org/grpc/cmd/protoc-gen-go-grpc
	PATH=$(CURDIR)/$(BIN):$$PATH protoc --go_out=. --go_opt=module=rmq --go-grpc_out=. --go-grpc_opt=module=rmq internal/wire/v2/service.proto

clean-tree = [ -z "$$(git status --porcelain)" ] || { echo "the working tree is not clean:"; git status --short; exit 1; }

generated: fmt tidy generate # none of them may change a committed file
	@$(clean-tree)

api: history ## compare the supported Go packages with those of the last release; fails on a break that tools/api/dropped.txt lacks
	GOGC=400 $(GO) -C tools test -count=1 ./api -release=$(lastword $(RELEASED)) $(ARGS)

compat-stores: go-version ## have each release in RELEASED that has none yet write the sample stores that test/compat opens
	@set -e; tmp=$$(mktemp -d); trap 'rm -rf $$tmp' EXIT; for commit in $(RELEASED); do \
	out=$(CURDIR)/test/compat/testdata/released/$$commit; [ ! -d $$out ] || continue; \
	mkdir $$tmp/$$commit; git archive $$commit | tar -x -C $$tmp/$$commit; \
	mkdir -p $$tmp/$$commit/test/compat/released; cp -R test/compat/released/. $$tmp/$$commit/test/compat/released; \
	$(GO) run -C $$tmp/$$commit ./test/compat/released $$commit $$tmp/samples; mv $$tmp/samples $$out; done

cover: ## statement coverage
	$(GO) test -p 2 -coverprofile=coverage.out ./... && $(GO) tool cover -func=coverage.out | tail -1

clean: ## remove what was built
	rm -rf $(BIN) dist coverage.out

-include test/interop/interop.mk
-include test/suites.mk
-include bench/bench.mk
-include bench/peers/peers.mk
-include bench/report.mk
