# Included by the Makefile at the top. Drills run the programs of bin/ on 127.0.0.1, .2 and .3.

UPGRADES_FROM := 96aa08e 78ad959 93a815b 889325c 1d9181f

DRILLS := go test -tags drills -count=1 $(DRILL_FLAGS)

.PHONY: filesystems conformance drills drills-pop drills-upgrade build-released drills-measure drills-java drills-short robust robust-short robust-cell corruption corruption-short power soak soak-short build-faults

build-faults: go-version ## programs with fault injection, for tests only, into bin/faults
	@mkdir -p $(BIN)/faults
	$(GO) build -tags faults -o $(BIN)/faults/ ./cmd/mqbroker

conformance: go-version ## kills and power cuts of every replication mode and of examples/chain, judged by their durability classes; RMQ_ROUNDS=2
	$(DRILLS) -p 1 -parallel 4 -timeout 30m ./replication/conformance ./test/plugin

build-released: go-version ## brokers of the earlier releases that a cluster can be upgraded from node by node, into bin/released
	@set -e; for commit in $(UPGRADES_FROM); do \
		[ ! -e $(BIN)/released/$$commit/mqbroker ] || continue; \
		tmp=$$(mktemp -d); trap 'rm -rf $$tmp' EXIT; git archive $$commit | tar -x -C $$tmp; mkdir -p $(BIN)/released/$$commit; \
		(cd $$tmp && $(GO) build -buildvcs=false -o $(CURDIR)/$(BIN)/released/$$commit/ ./cmd/mqbroker); \
	done

drills-upgrade: build build-released ## a raft group and a master-slave cluster upgraded to this release and back, node by node under load
	$(DRILLS) -v -timeout 10m -run '^TestDrillUpgrade' ./test/drills

drills: build build-released drills-java ## failover tests of every topology of conf on the real programs
	$(DRILLS) -v -timeout 20m -run '^TestDrill' ./test/drills

drills-pop: programs ## consumers that speak gRPC under kills, promotions and power cuts, RMQ_ROUNDS=30 in each call; clients that vanish; ONLY=Faults/kill; adds to docs/reference/faults.md
	RMQ_ROUNDS=$${RMQ_ROUNDS:-30} RMQ_RESULTS=$(CURDIR)/internal/lab/fault $(DRILLS) -v -timeout 60m -run '^TestPop$(ONLY)' ./test/drills; rc=$$?; $(GO) generate ./internal/lab/fault; exit $$rc

.PHONY: drills-planned
drills-planned: build drills-java ## switch-overs and rolling restarts under unmodified Java clients, 8 minutes; ONLY=restart-raft
	$(DRILLS) -v -timeout 30m -parallel 5 -run '^TestPlanned$$/$(ONLY)' ./test/drills

.PHONY: drills-failover failover-faults failover-overload

drills-failover: programs build-faults build-released ## a pair with automatic failover: a partition, a stalled disk, on, off and a downgrade
	$(DRILLS) -v -timeout 15m -skip 'RandomFaults|Overload' ./test/drills/failover

failover-faults: programs build-faults ## FAULTS=200 random kills, freezes, power cuts and cut links of such pairs, 50 each; SEED=N FAULTS=50 repeats one
	RMQ_FAULTS=$(or $(FAULTS),200) RMQ_SEED=$(SEED) $(DRILLS) -v -timeout 0 -parallel 4 -run 'RandomFaults|AuditFinds' ./test/drills/failover

failover-overload: programs ## OVERLOAD=10m of overload under each flush mode, which must change no master; FLUSH=sync takes one
	RMQ_OVERLOAD=$(or $(OVERLOAD),10m) $(DRILLS) -v -timeout 0 -run 'Overload/^($(subst $(comma),|,$(FLUSH)))' ./test/drills/failover

drills-java: # the unmodified Java consumers of the drills, where there is a JDK with Maven
	@if command -v java >/dev/null && command -v mvn >/dev/null; then \
		$(MAKE) --no-print-directory $(WIRE_JAVA)/target/client49/classpath $(WIRE_JAVA)/target/client54/classpath; \
	else echo "* drills: no JDK with Maven, so NO unmodified Java consumer reads from slaves *"; fi

robust: build build-faults ## the fault matrix, RMQ_N=5 runs a cell, resumes where it stopped; then kills under load, bad input, full disks
	RMQ_N=$${RMQ_N:-5} RMQ_RESULTS=$(CURDIR)/internal/lab/fault $(DRILLS) -v -timeout 180m -run '^TestMatrix' ./test/drills; rc=$$?; $(GO) generate ./internal/lab/fault; exit $$rc
	RMQ_ROUNDS=$${RMQ_ROUNDS:-30} $(DRILLS) -v -timeout 30m -run '^TestRobust' ./test/drills

power: build build-faults ## power cuts of the real programs on drives with a write cache: every topology of conf/, both flush modes; takes root and /dev/fuse
	RMQ_N=$${RMQ_N:-2} RMQ_CELLS=F10,F11,F12,F15 RMQ_MODES=$(RMQ_MODES) $(DRILLS) -v -timeout 120m -run '^TestMatrix' ./test/drills

filesystems: programs ## backup, restore, shared blocks, a freeze and a full disk on ext4, XFS and btrfs; takes root
	@[ "$$(id -u)" != 0 ] || ! command -v apt-get >/dev/null || { command -v mkfs.ext4 && command -v mkfs.xfs && command -v mkfs.btrfs; } >/dev/null || \
		{ apt-get update -qq && apt-get install -y -qq --no-install-recommends e2fsprogs xfsprogs btrfs-progs >/dev/null; }
	$(DRILLS) -timeout 10m -parallel 3 -run '^TestFileSystem' ./test/drills

soak: build build-faults ## SOAK=30m of random faults with retention on; MODES=rS,aA; FAULT=sync, those with that in their name; SEED=N, one cluster again; adds to docs/reference/faults.md
	RMQ_SOAK=$(or $(SOAK),30m) RMQ_MODES=$(MODES) RMQ_KEY=$(SEED) RMQ_FAULT="$(FAULT)" RMQ_RESULTS=$(if $(SEED)$(FAULT),,$(CURDIR)/internal/lab/fault) $(DRILLS) -v -timeout 0 -run '^TestSoak' ./test/drills; rc=$$?; $(GO) generate ./internal/lab/fault; exit $$rc

soak-short: build build-faults ## three clusters of a soak with fixed seeds; what CI runs
	$(DRILLS) -timeout 20m -run '^TestSoak' ./test/drills

robust-short: build build-faults ## a few cells of the fault matrix, once each; what CI runs
	$(DRILLS) -timeout 20m -run '^TestMatrix' ./test/drills

# The stores are small, and no run cuts the power: in memory a sync costs nothing.
CORRUPTION = $(if $(wildcard /dev/shm),TMPDIR=/dev/shm) RMQ_SEED=$(or $(SEED),1)

corruption: programs build-faults ## corrupt each kind of file in each way, state and role; resumes where it stopped; SEED=1, CELLS=REGEXP; a whole sweep goes into docs/reference/faults.md
	$(CORRUPTION) RMQ_CELLS='$(value CELLS)' RMQ_RESULTS=$(CURDIR)/internal/lab/fault \
		RMQ_WORK=$(abspath $(BIN))/corruption/$(if $(value CELLS),cells-$$$$,$$(cksum < $(BIN)/programs/mqbroker | cut -d' ' -f1)-$(or $(SEED),1)) \
		$(DRILLS) -v -timeout 0 ./test/drills/corruption; rc=$$?; $(GO) generate ./internal/lab/fault; exit $$rc

corruption-short: programs build-faults ## some cells of that sweep; what CI runs
	$(CORRUPTION) $(DRILLS) -timeout 10m ./test/drills/corruption

robust-cell: build build-faults ## one cell: RMQ_CELLS=F01 RMQ_MODES=rS, with RMQ_ROUNDS=100 kills; RMQ_KEY=KEY repeats a run
	RMQ_CELLS=$(RMQ_CELLS) RMQ_MODES=$(RMQ_MODES) RMQ_KEY=$(RMQ_KEY) $(DRILLS) -v -timeout 60m -run '^TestMatrix' ./test/drills

# The arguments of rmqbench sweep for each value of ONLY. A comma stands for a blank.
MEASURE_SIZE           = --messages=$(or $(MESSAGES),200000)
MEASURE_Timer          = timers,$(MEASURE_SIZE)
MEASURE_TimerBurst     = $(MEASURE_Timer),--only=burst
MEASURE_TimerPrecision = $(MEASURE_Timer),--only=precision
MEASURE_Transactions   = transactions,$(MEASURE_SIZE)
MEASURE_Invisible      = invisible,$(MEASURE_SIZE)
MEASURE_Lite           = lite,$(MEASURE_SIZE)
MEASURE_RateOfLite     = topics,--only=lite,--only=ordinary,--most=$(or $(MESSAGES),1000000),--out=results/lite-rate-$$$$
MEASURE_               = $(MEASURE_Timer) $(MEASURE_Transactions) $(MEASURE_Invisible) $(MEASURE_Lite)

drills-measure: build ## rmqbench sweep timers, transactions, invisible and lite with MESSAGES=200000; ONLY=TimerBurst, TimerPrecision, Transactions, Invisible, Lite or RateOfLite
	$(if $(MEASURE_$(ONLY)),,$(error ONLY=$(ONLY) is unknown: use TimerBurst, TimerPrecision, Transactions, Invisible, Lite or RateOfLite))
	$(foreach sweep,$(MEASURE_$(ONLY)),$(BIN)/rmqbench sweep $(subst $(comma), ,$(sweep)) &&) true

drills-short: build ## one round of the failover tests, and of kills under load; what CI runs
	RMQ_ROUNDS=1 $(DRILLS) -timeout 20m -run '^Test(DrillSingle|DrillTwoMasters|DrillGroup|DrillTimerSingle|Robust)' ./test/drills
