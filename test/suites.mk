# Included by the Makefile. `make suite NAME=x` runs suite-x; the text behind #: is its line in the list.

SUITES := $(shell sed -n 's/^suite-\([a-z0-9-]*\):.*/\1/p' test/suites.mk)

.PHONY: suite $(SUITES:%=suite-%) race-build build-faults build-released k8s-install manifests

# Some systems have a NAME in the environment.
SUITE = $(if $(filter command line,$(origin NAME)),$(NAME))

suite: $(addprefix suite-,$(filter $(SUITES),$(SUITE))) ## run the test suite NAME; without NAME, list them
	$(if $(filter-out $(SUITES),$(SUITE)),$(error NAME=$(SUITE) is no suite: `make suite` lists them))
	@[ -n "$(SUITE)" ] || { echo "make suite NAME=… [SHORT=1] [SEED=N] [ROUNDS=N] [CELLS=…] [MODES=…] [ARGS='flags of go test']"; \
		awk -F':.* #: ' '/^suite-.* #: / {printf "  %-15s %s\n", substr($$1, 7), $$2}' test/suites.mk; }

# The manual names these.
.PHONY: interop conformance robust soak corruption explore race drills-pop drills-planned k8s-test wine-test
interop conformance soak corruption explore race: %: suite-%
drills-pop drills-planned: drills-%: suite-%
k8s-test wine-test: %-test: suite-%
robust: suite-matrix suite-hardening

SEED   ?= $(RMQ_SEED)
ROUNDS ?= $(RMQ_ROUNDS)
# $(call suite-test,ROUNDS OF THE WHOLE SUITE,ROUNDS OF THE SHORT FORM,SEED OF THE SHORT FORM)
suite-test = RMQ_TESTS=$(if $(SHORT),long,full) RMQ_ROUNDS=$(or $(ROUNDS),$(if $(SHORT),$(2),$(1))) RMQ_SEED=$(or $(SEED),$(if $(SHORT),$(3))) \
	RMQ_CELLS='$(value CELLS)' RMQ_MODES='$(MODES)' $(GO) test $(COMPILE) -count=1 $(if $(SHORT),-timeout 60m,-v -timeout 0)
# A whole run of a fault suite goes into docs/reference/faults.md, also if it fails.
PARTIAL  = $(SHORT)$(SEED)$(value CELLS)
RECORD   = $(if $(PARTIAL),,RMQ_RESULTS=$(CURDIR)/internal/lab/fault)
RECORDED = $(if $(PARTIAL),,; code=$$?; $(GO) generate ./internal/lab/fault; exit $$code)
# The linker flag lets time pass behind a mutex, see internal/lab/virtual/clock.go.
VIRTUAL  = -ldflags=-checklinkname=0

# The first tier in other ways.

suite-anywhere: programs #: go test ./... as a plain user, from an archive, on a full disk, beside a busy loop and a broker (root)
	test/anywhere.sh $(or $(ROUNDS),1) $(or $(ARGS),./...)

# These tests are bound by CPU, so no more packages run at once than there are cores, which is the default.
RACE_PACKAGES = ./engine ./engine/internal/... ./internal/wire/remoting ./internal/namesrv ./internal/broker/... ./internal/front/proxy ./client ./replication/... ./internal/replica/...

race-build: go-version
	CGO_ENABLED=1 $(GO) list $(COMPILE) -race -test -export $(RACE_PACKAGES) >/dev/null

suite-race: go-version #: the tests of what has goroutines, under the race detector; the short form leaves out the long ones
	CGO_ENABLED=1 GORACE="suppressions='$(CURDIR)/tools/race.supp' $$GORACE" RMQ_TESTS=$(if $(SHORT),,long) \
		$(GO) test $(COMPILE) -race -short -timeout 60m $(RACE_PACKAGES) \
		$(if $(SHORT),,./internal/... ./message ./engine/... ./test/e2e ./cmd/mqnamesrv ./bench/...) $(ARGS)

suite-plain: go-version #: engine and broker on Linux, with the files and sockets of macOS and Windows
	$(GO) test $(GOFLAGS_TEST) -tags plain ./internal/base/vfs/... ./internal/server/certs ./engine ./engine/internal/... \
		./engine/storetool ./internal/wire/remoting ./internal/broker ./internal/measure/sockets $(ARGS)

suite-models: go-version #: longer runs of the models of engine, timers, transactions and a pair
	RMQ_TESTS=full RAPID_CHECKS=$(or $(ROUNDS),2000) $(GO) test -count=1 -timeout 0 -run 'Model|Metamorphic|^TestSearch$$' \
		./engine ./engine/internal/... ./internal/broker/addon/delay/timer ./internal/broker/addon/txn/transaction \
		./internal/replica/ha/internal/role $(ARGS)

suite-crash: go-version #: the engine under SIGKILL, a power cut at every I/O call, and a failure of every call
	$(call suite-test,100) -run 'PowerCut|EveryCallFails|Kill' ./engine ./engine/internal/... ./internal/lab/crashtest $(ARGS)

suite-fuzz: go-version #: every fuzz target, from where its last run ended; CELLS is a regular expression
	GO='$(GO)' test/fuzz.sh $(or $(ROUNDS),$(if $(SHORT),300,100000)) '$(value CELLS)' $(if $(SHORT),,"$$($(GO) env GOCACHE)/fuzz/rmq")

suite-mutate: go-version #: list the statements of CELLS=./internal/wire/filter whose removal no test notices
	$(GO) run ./test/mutate -n $(or $(ROUNDS),100) $(or $(CELLS),./internal/wire/filter)

# In memory, under a virtual clock.

suite-explore: go-version #: ordered triples of events on up to three brokers; CELLS is a story, MODES a part of the switches
	n=$(if $(PARTIAL),1,$$(nproc)); seq 0 $$((n - 1)) | xargs -P $$n -I{} env GOGC=400 RMQ_SHARE={}/$$n $(RECORD) \
		$(call suite-test,500,1,1) -tags explore $(VIRTUAL) -run TestExplore ./test/explore $(ARGS) $(RECORDED)

suite-sweep: go-version #: a failure of each read before each destructive operation, for hours; CELLS=SCENARIO,FAULT
	$(call suite-test,,150,1) -tags sweep $(VIRTUAL) ./test/sweep $(ARGS)

CLIENT_SIM = -tags clientsim $(VIRTUAL) ./test/clientsim

suite-client-sim: go-version #: the guarantees of the Go client in simulated runs; CELLS is a scenario, LOG=1 prints events
	RMQ_LOG=$(LOG) $(call suite-test,$(if $(SEED),1,1000),16) -run TestContract $(CLIENT_SIM) $(ARGS)

suite-client-sim-faults: go-version #: that simulation must find a fault that is planted in the client, for each guarantee
	$(call suite-test) -run TestPlantedFaults $(CLIENT_SIM) $(ARGS)

# The real programs, on 127.0.0.1, .2 and .3.

UPGRADES_FROM := 0722e09
DRILLS         = -tags drills ./test/drills
SIDE_BY_SIDE   = $(if $(SHORT),-parallel 4)

build-faults: go-version ## programs with fault injection, for tests only, into bin/faults
	@mkdir -p $(BIN)/faults
	$(GO) build $(COMPILE) -tags faults -o $(BIN)/faults/ ./cmd/mqbroker

build-released: history # brokers of the earlier releases that a cluster can be upgraded from node by node, into bin/released
	@set -e; for commit in $(UPGRADES_FROM); do \
		[ ! -e $(BIN)/released/$$commit/mqbroker ] || continue; \
		tmp=$$(mktemp -d); trap 'rm -rf $$tmp' EXIT; git archive $$commit | tar -x -C $$tmp; mkdir -p $(BIN)/released/$$commit; \
		(cd $$tmp && $(GO) build $(COMPILE) -buildvcs=false -o $(CURDIR)/$(BIN)/released/$$commit/ ./cmd/mqbroker); \
	done

suite-matrix: programs build-faults #: kills, power cuts, bad disks and cut links in each mode; it resumes; CELLS=F01,F04 MODES=nA,rS (root)
	$(RECORD) $(call suite-test,$(if $(PARTIAL),1,5)) $(SIDE_BY_SIDE) -run '^TestMatrix' $(DRILLS) $(ARGS) $(RECORDED)

suite-hardening: build #: kills under load, bad input and full disks (root)
	$(call suite-test,30,1) $(SIDE_BY_SIDE) -run '^TestRobust' $(DRILLS) $(ARGS)

suite-soak: programs build-faults #: random faults in random order, with retention on; CELLS is a part of their names, MODES=nA,rS
	$(RECORD) $(call suite-test) $(SIDE_BY_SIDE) -run '^TestSoak' $(DRILLS) $(ARGS) $(RECORDED)

suite-drills: build $(if $(SHORT),,build-faults $(JAVA_CLIENTS)) #: failover in each topology of conf
	$(call suite-test,,1) $(SIDE_BY_SIDE) -run '^TestDrill$(if $(SHORT),(Single|TwoMasters|Group|Timers|Transactions))' -skip '^TestDrillUpgrade' $(DRILLS) $(ARGS)

suite-upgrade: build build-released #: rolling upgrades from earlier releases under load, and back
	$(call suite-test) -run '^TestDrillUpgrade' $(DRILLS) $(ARGS)

suite-pop: programs #: gRPC consumers under kills, promotions and power cuts; CELLS=Faults/kill (root)
	$(RECORD) $(call suite-test,30,1) -run '^TestPop$(CELLS)' $(DRILLS) $(ARGS) $(RECORDED)

suite-planned: build $(JAVA_CLIENTS) #: switch-overs and rolling restarts under unmodified Java clients; CELLS=restart-raft
	$(call suite-test,,1) -parallel 5 -run '^TestPlanned$$/$(CELLS)' $(DRILLS) $(ARGS)

suite-memory: programs #: thousands of fast, slow and paused clients at a broker of 256 MiB and of 1 GiB; ROUNDS minutes each; CELLS=raft-256 (root)
	$(call suite-test,10,1) -run '^TestMix$$/$(CELLS)' $(DRILLS)/memory $(ARGS)

suite-pair: programs build-faults build-released #: a pair with automatic failover under a partition, a stalled disk and a downgrade
	$(call suite-test) -skip 'RandomFaults|Overload' $(DRILLS)/failover $(ARGS)

suite-pair-faults: programs build-faults #: random, overlapping faults of such pairs, 50 each: no second master, and no loss
	$(call suite-test,$(if $(SEED),50,200)) -parallel 4 -run 'RandomFaults|AuditFinds' $(DRILLS)/failover $(ARGS)

suite-pair-overload: programs #: minutes of overload, which must change no master; CELLS=sync
	$(call suite-test,,1) -run 'Overload/^$(CELLS)' $(DRILLS)/failover $(ARGS)

# The short form has only the example: the matrix, the soak and the drills of the same CI run put the built-in modes through such faults.
suite-conformance: go-version #: kills and power cuts of each replication mode and of examples/chain, judged by their durability classes
	$(call suite-test) -tags drills -p 1 -parallel 4 -skip FifthMode $(if $(SHORT),,./replication/conformance) ./test/plugin $(ARGS)

suite-filesystems: programs #: backup, restore, shared blocks, a freeze and a full disk on ext4, XFS and btrfs (root)
	$(call suite-test) -parallel 3 -run '^TestFileSystem' $(DRILLS) $(ARGS)

CORRUPTION_WORK = $(abspath $(BIN))/corruption/$(if $(value CELLS),cells-$$$$,$$(cksum < $(BIN)/programs/mqbroker | cut -d' ' -f1)-$(or $(SEED),1))

# The stores are small, and no run cuts the power: in memory a sync costs nothing.
suite-corruption: programs build-faults #: each kind of corruption in each kind of file, role and state; it resumes; CELLS is a regular expression
	$(if $(wildcard /dev/shm),TMPDIR=/dev/shm) $(if $(SHORT),,RMQ_WORK=$(CORRUPTION_WORK)) $(RECORD) \
		$(call suite-test) $(DRILLS)/corruption $(ARGS) $(RECORDED)

# Programs of others.

# Most of the time these tests wait.
suite-interop: build peer-seaweedfs $(JAVA_CLIENTS) $(JAVA_SERVERS) $(FIVE_CLIENTS) #: Apache's unmodified clients, tools and brokers; CELLS names languages and features (root)
	$(if $(SHORT),,$(MAKE) $(WIRE_JAVA)/target/proxy55/classpath $(WIRE_JAVA)/target/cpp)
	$(call suite-test) $(if $(SHORT),-parallel 3) -tags interop -skip TestLiteSoak ./test/interop/wire $(ARGS)

suite-interop-store: $(STORE_CLASSES) $(FRAMES_CLASSES) #: stores and frames, exchanged with the classes of Apache 4.9 and 5.3
	$(call suite-test) -tags interop ./test/interop $(ARGS)

suite-lite-soak: programs $(WIRE_FIVE)/target/java #: Java clients create and drop lite topics for 60 minutes while raft nodes are killed
	$(call suite-test) -tags interop -run TestLiteSoak ./test/interop/wire $(ARGS)

suite-bucket: go-version peer-seaweedfs #: the tests of buckets against SeaweedFS
	$(call suite-test) -tags seaweedfs ./internal/lab/seaweed $(ARGS)

suite-logs: peer-pebble peer-rocketmq-store peer-chronicle #: load, kill and read back the other embedded logs
	RMQBENCH_PEERS=$(PEERS_DIR) $(call suite-test) -run TestInstalledLogs ./cmd/rmqbench/internal/logs $(ARGS)

suite-java-clients: peer-rocketmq peer-rocketmq-grpc #: rmqbench loads rmq and Apache RocketMQ through both of Apache's Java clients
	RMQBENCH_PEERS=$(PEERS_DIR) $(call suite-test) -run TestInstalledJavaClients ./test/e2e $(ARGS)

# The manual.

# What the manuals of 1.0 and later show keeps working.
MANUALS ?= $(UPGRADES_FROM)

suite-manuals: history $(if $(SHORT),,k8s-install) #: the commands, files and policies in the manuals of earlier releases, with today's programs (root)
	RMQ_MANUALS="$(MANUALS)" RMQ_HELM=$(if $(SHORT),,$(HELM)) $(call suite-test) -run TestReleasedManuals ./test/docs $(if $(SHORT),,-full) $(ARGS)

suite-procedures: go-version #: each maintenance procedure of the manual twice, under traffic of all kinds (root)
	$(call suite-test) -parallel 6 -run TestProcedures ./test/docs $(ARGS)

# Packages and platforms.

suite-packages: own-package #: install the packages of this machine's architecture, and run what is in them
	cd tools/package && $(GO) vet . && $(GO) test -count 1 . $(ARGS)

.PHONY: own-package
own-package:
	$(MAKE) package OSES=linux ARCHS=$$($(GO) env GOARCH)

suite-systemd: own-package #: the .deb under a real systemd: start, reload, kill, a lone replica, the tools, removal (root)
	test/platforms/systemd.sh

suite-docker: own-package #: the image and Compose under a Docker daemon of its own (root)
	test/platforms/docker.sh

suite-arm64: programs #: one store, killed and opened by turns on this machine and on arm64 under qemu (root)
	GOARCH=arm64 $(GO) build $(COMPILE) -o $(BIN)/arm64/ ./cmd/mqbroker
	test/platforms/arm64.sh

# The root of the Kubernetes of the tests is an ordinary user of the machine, who must be able to reach this directory.
export K8S_HOME ?= /var/tmp/rmq-k8s
HELM  = $(K8S_HOME)/conda/bin/helm
CHART = deploy/helm/rmq

k8s-install:
	@command -v micromamba >/dev/null || { echo "make: Kubernetes and Helm come from conda-forge: install micromamba"; exit 1; }
	test/k8s/cluster/install.sh

manifests: k8s-install ## generate deploy/k8s/raft.yaml from the chart
	@set -e; text=$$($(HELM) template rmq $(CHART) --namespace default --set image.tag=latest --set nodeSecret=rmq \
		-s templates/namesrv.yaml -s templates/broker.yaml -s templates/grpc.yaml); \
	{ echo "# Two name servers and a raft group in the namespace default. It needs the Secret rmq: see docs/KUBERNETES.md."; \
	echo "# Code generated from deploy/helm/rmq by make manifests. DO NOT EDIT."; \
	echo "$$text" | sed -e '/^# Source: /d' -e '/^ *$$/d'; } > deploy/k8s/raft.yaml

suite-chart: manifests #: lint the Helm chart, and render it with good and bad values
	$(HELM) lint --strict --set image.tag=latest $(CHART)
	$(call suite-test) -tags k8s -run '^TestChart' ./test/k8s $(ARGS)

suite-k8s: k8s-install #: the chart on a real Kubernetes under load: replacement, upgrade, drain, restore, users, TLS (root, cgroups v1)
	$(MAKE) package OSES=linux ARCHS=$$($(GO) env GOARCH)
	$(call suite-test) -tags k8s $(if $(SHORT),-short) -run '^TestCluster$(CELLS)' ./test/k8s $(ARGS)

CROSS ?= darwin/arm64 darwin/amd64 windows/amd64 windows/arm64
# No file is for one pair of system and architecture, so these two have vet see them all.
VETTED ?= darwin/arm64 windows/amd64

# Without optimisation the compiler is faster, and finds the same errors.
suite-cross: go-version #: build and vet for macOS and Windows
	@set -e; for target in $(CROSS); do echo "$$target"; export GOOS=$${target%/*} GOARCH=$${target#*/}; \
		GOGC=400 $(GO) build -gcflags='all=-N -l -dwarf=false' -ldflags=-w -o $(BIN)/cross/$$GOOS-$$GOARCH/ ./cmd/...; \
		case " $(VETTED) " in *" $$target "*) GOGC=400 $(GO) vet -gcflags='all=-N -l -dwarf=false' ./...;; esac; done

suite-wine: go-version #: the Windows programs under Wine: start, send, consume, kill, recover; make tools ALL=1 installs it
	$(call suite-test) -tags wine ./test/portable $(ARGS)
