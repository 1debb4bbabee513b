# Included by the Makefile at the top. Measures everything that PAGE shows. Every step has a directory
# below REPORT_DIR, by whose name internal/bench/performance finds it.

# The section steady takes 25 minutes more, and runs only if it is named.
SECTIONS     ?= $(if $(filter command line,$(origin PIECES)),pieces,main durability modes pieces engine reads topics failover powercut)
SYSTEMS      ?= kafka,nats,rabbitmq,rocketmq,pulsar,ours
CUT_SYSTEMS  ?= $(SYSTEMS)
LOGS         ?= pebble,rocketmq-store,chronicle
REPS         ?= 4
BUDGET       ?=
DURATION     ?=
REPORT_FLAGS ?=
MAIN_FLAGS   ?=
CUT_FLAGS    ?=
LOADED_FLAGS ?= --events=kill --trials=$(shell expr 3 \* $(REPS)) --log=1GiB
REPORT_DIR   ?= results/systems
PAGE         ?= docs/PERFORMANCE.md

EACH_RUN = --settle=200ms --probe-budget=6s --resume $(DURATION:%=--duration=%)

# A step adds rounds until each comparison is decided or has 30. REPS and BUDGET are for a quicker look.
FIXED  = $(filter-out file,$(origin REPS))
DECIDE = $(if $(FIXED),--reps=$(REPS) --duration=2s --warmup=500ms,$(if $(BUDGET),--budget=$(BUDGET),--max-rounds=30)) $(EACH_RUN)

# Pulsar, Artemis, and replicas under a pipelined load cannot be measured in short turns.
LONG_ROUNDS = --duration=$(or $(DURATION),5s) --segment=64MiB

# A report keeps the programs that it began with. The settings that it finds for rivals go into its archive.
MEASURE = XDG_CACHE_HOME=$(abspath $(REPORT_DIR))/cache $(REPORT_DIR)/bin/rmqbench

words_of = $(subst $(comma), ,$(1))
RIVALS   = $(call words_of,$(SYSTEMS)) $(if $(findstring rocketmq,$(SYSTEMS)),rocketmq-java rocketmq-grpc)

# The durability classes, and who has them. Pulsar has one bookie, which syncs by default. The slaves of Apache RocketMQ
# confirm without a sync.
CLASS_cached   =
CLASS_synced   = --flush=sync
CLASS_cached3  = --repl=group $(LONG_ROUNDS)
CLASS_synced3  = --flush=sync --repl=group $(LONG_ROUNDS)
CACHED         = kafka nats rabbitmq rocketmq
SYNCED_GROUP   = kafka nats rabbitmq
RIVALS_cached  = $(CACHED) artemis rocketmq-java rocketmq-grpc
RIVALS_synced  = $(CACHED) artemis pulsar rocketmq-java
RIVALS_cached3 = $(CACHED) rocketmq-dledger
RIVALS_synced3 = $(SYNCED_GROUP)

# A piece, vs-RIVAL.CLASS, is rmq beside one rival, with all loads of the class on one life of that server.
ALL_PIECES := $(foreach class,cached synced cached3 synced3,$(patsubst %,vs-%.$(class),$(filter $(RIVALS_$(class)),$(RIVALS))))
LOG_PIECES := $(patsubst %,vs-%.log,$(call words_of,$(LOGS)))
PIECES     ?= $(ALL_PIECES)

LOW_RATE    = --also='--load=waiting --rate=1000'
END_TO_END  = --also='--load=end-to-end --rate=10000'
MANY_TOPICS = --also='--producers=4 --window=64 --topics=1000 --queues=1'
BATCHES     = --producers=4 --window=4096

LOADS_cached  = --also=--load=streaming --also=--load=neighbour $(LOW_RATE) $(END_TO_END)
LOADS_synced  = --load=streaming $(LOW_RATE)
LOADS_cached3 = --load=streaming $(LOW_RATE)
LOADS_synced3 = --load=streaming $(END_TO_END)

# The two loads with consumers differ in their number: a table with full speed has no verdict on the latency to them.
LOADS_rocketmq-java.cached = --also=--consumers=2 --also='--consumers=1 --rate=2000'
LOADS_rocketmq-java.synced = --load=waiting
LOADS_rocketmq-grpc.cached = --also=--consumers=2 --also='--consumers=1 --rate=500'
LOADS_rocketmq.cached      = $(LOADS_cached) $(MANY_TOPICS)
LOADS_kafka.cached         = $(LOADS_cached) $(MANY_TOPICS) --also='$(BATCHES) --size=100B,1KiB' --also='$(BATCHES) --size=100B --consumers=2'

# $(call piece,RIVAL.CLASS). The rival's client decides which driver of rmq has the same one.
piece = run --driver=$(basename $(1)),ours$(patsubst rocketmq%,%,$(filter %-java %-grpc,$(basename $(1)))) --rate=max \
	$(or $(LOADS_$(1)),$(LOADS_$(call class_of,$(1)))) $(DECIDE) $(CLASS_$(call class_of,$(1))) \
	$(if $(filter pulsar.% artemis.%,$(1)),$(LONG_ROUNDS)) $(REPORT_FLAGS)
class_of  = $(patsubst .%,%,$(suffix $(1)))
log_piece = run --driver=$(basename $(1)),embedded --flush=async,sync --rate=max --segment=256MiB $(DECIDE)

# The README shows these two, so they have no other flags.
STEP_main       = --flush=sync --repl=raft --resume $(MAIN_FLAGS)
STEP_durability = durability --resume $(MAIN_FLAGS)

STEP_modes-link      = run --driver=ours --rate=max --repl=async,sync,raft --link-delay=1ms $(DECIDE) $(REPORT_FLAGS)
STEP_modes-streaming = run --driver=ours --rate=max --load=streaming --flush=async,sync --repl=none,async,sync,sync-failover,raft \
	--reps=$(REPS) $(EACH_RUN) $(LONG_ROUNDS) --search=0s $(REPORT_FLAGS)
STEP_many-topics     = run --driver=wire --rate=max --producers=4 --window=64 --topics=1,10000 $(DECIDE)
STEP_steady          = run --driver=kafka,ours --load=streaming --rate=max --retain=8GiB --reps=1 --duration=10m --resume
STEP_engine          = run --driver=embedded --flush=async,sync --write=pwrite,mmap,mmap-warmed,direct --rate=max --segment=256MiB $(DECIDE)
STEP_reads           = run --driver=wire --load=catch-up --backlog=256MiB --segment=64MiB --topics=1,256 --read=mmap,pread \
	--duration=2s --warmup=500ms $(DECIDE)

STEP_failover-raft  = failover $(LOADED_FLAGS) --resume
STEP_failover-slave = failover --repl=async --events=kill --trials=$(REPS) --log=256MiB --resume

# The trials of a system are a step each, KIND.SYSTEM. Without fsync the load must outlast the 30 s after which the kernel
# writes back.
TRIALS_failover-systems = failover --trials=$(shell expr $(REPS) + $(REPS) / 2) --resume
TRIALS_powercut-async   = powercut --flush=async --resume $(CUT_FLAGS)
TRIALS_powercut-sync    = powercut --flush=sync --duration=3s --resume $(CUT_FLAGS)
TRIALS_powercut-group   = powercut --flush=sync --repl=group --duration=3s --resume $(CUT_FLAGS)

trials_of = $(addprefix $(1).,$(filter-out ours,$(filter $(3),$(call words_of,$(2)))) ours)
FAILOVERS := $(call trials_of,failover-systems,$(SYSTEMS) $(if $(findstring rocketmq,$(SYSTEMS)),rocketmq-dledger),$(CACHED) rocketmq-dledger)
POWERCUTS := $(call trials_of,powercut-async,$(CUT_SYSTEMS),$(CACHED) artemis) $(call trials_of,powercut-sync,$(CUT_SYSTEMS),%) \
	$(call trials_of,powercut-group,$(CUT_SYSTEMS),$(SYNCED_GROUP))

RUNS  = main durability modes-link modes-streaming many-topics steady engine reads failover-raft failover-slave $(sort $(PIECES) $(ALL_PIECES) $(LOG_PIECES))
STEPS = $(RUNS) $(FAILOVERS) $(POWERCUTS)

flags_of = $(or $(STEP_$(1)),$(if $(filter vs-%,$(1)),$(call $(if $(filter %.log,$(1)),log_)piece,$(1:vs-%=%)),\
	$(TRIALS_$(basename $(1))) --driver=$(call class_of,$(1))))

# These sections are parts of the section "brokers".
IN_BROKERS = benchmarks streaming end-to-end

# If RUN is a single run, it fills one section of a page. Without --section it would replace a page that has none.
ONE_RUN     = $(and $(RUN),$(filter %-run.tar.gz,$(RUN))$(wildcard $(RUN)/manifest.json))
RUN_NAMED   = $(filter $(IN_BROKERS) modes batching steady,$(patsubst %-run.tar.gz,%,$(notdir $(RUN))))
RUN_SECTION = $(and $(ONE_RUN),--section=$(if $(filter file,$(origin SECTIONS)),$(or $(RUN_NAMED),benchmarks),$(SECTIONS)))
PUBLISH     = --publish $(PAGE) $(if $(filter file,$(origin PAGE)),$(RUN_SECTION) --overview README.md,$(filter-out --section=benchmarks,$(RUN_SECTION)))

.PHONY: report report-peers $(addprefix report-,pieces brokers java batching modes topics failover powercut $(IN_BROKERS) $(STEPS))
.NOTPARALLEL: report $(addprefix report-,pieces brokers java modes engine failover powercut)

report: build $(if $(RUN),,$(SECTIONS:%=report-%)) ## measure and write docs/PERFORMANCE.md, in about 6 hours on an idle machine (needs root); it resumes until REPORT_DIR is removed; PIECES=vs-nats.cached or SECTIONS=engine renew a part, RUN=ARCHIVE only writes
	$(if $(ONE_RUN),$(BIN)/rmqbench report $(RUN) $(PUBLISH),\
		$(GO) run ./internal/bench/performance/publish $(or $(RUN),$(REPORT_DIR)) $(PAGE) $(if $(filter file,$(origin PAGE)),README.md))
	@for s in $(if $(RUN),,$(STEPS)); do [ ! -e $(REPORT_DIR)/$$s.failed ] || \
		{ echo "make report: a system has failed in the step $$s; rmqbench report $(REPORT_DIR)/$$s names it"; exit 1; }; done

# A report begins with the steps of the page that it will replace. Each has the file `earlier` until it is measured again.
EARLIER = $(wildcard $(dir $(PAGE))report.tar.gz)

report-peers: build
	@[ -d $(REPORT_DIR) ] || { mkdir -p $(REPORT_DIR) $(if $(EARLIER),&& tar -xzf $(EARLIER) -C $(REPORT_DIR) && \
		for step in $(REPORT_DIR)/*/; do touch $$step/earlier; done); }
	@for p in $(sort $(filter-out ours,$(call words_of,$(SYSTEMS) $(CUT_SYSTEMS) $(if $(filter engine,$(SECTIONS)),$(LOGS)))) \
		$(filter rocketmq-grpc,$(RIVALS))); do [ -e $(PEERS_DIR)/$$p ] || $(MAKE) peer-$$p || echo "make report: $$p is left out"; done
	@[ -x $(REPORT_DIR)/bin/rmqbench ] || { new=$(REPORT_DIR)/bin.new; rm -rf $$new && mkdir -p $$new && \
		cp $(BIN)/programs/* $$new && ln -s $(PEERS_DIR) $$new/peers && mv $$new $(REPORT_DIR)/bin; }

report-pieces: $(PIECES:%=report-%)
report-brokers $(IN_BROKERS:%=report-%): report-modes $(patsubst %,report-%,$(filter-out vs-rocketmq-java.% vs-rocketmq-grpc.%,$(PIECES)))
report-java: $(patsubst %,report-%,$(filter vs-rocketmq-java.%,$(PIECES)))
report-batching: report-vs-kafka.cached
report-modes: report-modes-link report-modes-streaming
report-engine: $(LOG_PIECES:%=report-%)
report-failover: report-failover-raft $(FAILOVERS:%=report-%)
report-powercut: $(POWERCUTS:%=report-%)

HERE    = $(REPORT_DIR)/$*
renewed = { [ ! -e $(1)/earlier ] || rm -rf $(1); }

# A complete step also ends with 1 if a system has failed its audit. That is a result: it is published, and the report
# fails afterwards. Publishing rejects an incomplete step. With 3 it has broken measurements, which the tables leave out.
step = rm -f $(HERE).failed; $(MEASURE) $(call flags_of,$*) --out=$(HERE) || \
	{ code=$$?; [ $$code = 3 ] || { [ $$code = 1 ] && touch $(HERE).failed; }; }

# A complete run is resumed only if BUDGET or REPS asks for more rounds.
$(RUNS:%=report-%): report-%: report-peers
	@$(call renewed,$(HERE))
	$(if $(BUDGET)$(FIXED),,grep -qs '"complete": *true' $(HERE)/manifest.json ||) { $(step); }

# The trials of a rival do not depend on rmq's build, so they stay until its version changes.
version_of = $(or $(VERSION_$(1)),$(shell sed -n '/<id>$(1:%-dledger=%)</,/<\/profile>/s/.*<version>\(.*\)<.*/\1/p' bench/peers/pom.xml | head -1),none)
VERSION_nats     = $(NATS:v%=%)
VERSION_rabbitmq = $(RABBITMQ)
KEPT = [ -e $(HERE)/earlier ] && grep -rqs '"version": *"$(call version_of,$(call class_of,$*))"' $(HERE)

$(FAILOVERS:%=report-%): report-%: report-peers
	$(KEPT) || { $(call renewed,$(HERE)); $(step); }

# What a rival loses without fsync depends on this setting alone.
WRITE_BACK = [ $$(cat /proc/sys/vm/dirty_expire_centisecs) = 3000 ] || \
	{ echo "make report: $* is left out: set vm.dirty_expire_centisecs to Linux's default of 3000"; exit 0; };

$(POWERCUTS:%=report-%): report-%: report-peers
	$(KEPT) || { $(if $(filter powercut-async.%,$*),$(WRITE_BACK)) $(call renewed,$(HERE)); \
		$(step) || { [ $$code = 2 ] && echo "make report: no power cuts"; }; }

# Each point warms a new JVM up, so systems with files for each topic get two points. The sweep does not stop at a
# verdict, so its comparison gets all 30 rounds.
SWEEP_TOPICS = $(MEASURE) sweep topics --reps=$(if $(FIXED),$(REPS),30) --duration=$(or $(DURATION),2s) --budget=2h --out=$(REPORT_DIR)/topics
WITH_FILES   = $(subst $(empty) $(empty),$(comma),$(filter $(CACHED),$(RIVALS)) ordinary)

report-topics: report-many-topics
	@$(call renewed,$(REPORT_DIR)/topics)
	$(SWEEP_TOPICS) --only=lite,ordinary$(if $(findstring nats,$(SYSTEMS)),$(comma)nats-subjects) --topics=1,1000,100000,1000000
	$(SWEEP_TOPICS) --only=$(WITH_FILES) --topics=1,1000
