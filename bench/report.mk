# Included by the Makefile at the top. Measures everything that PAGE shows. Every step has a directory
# below REPORT_DIR, by whose name cmd/rmqbench/internal/performance finds it.

# The section steady takes 25 minutes more, and runs only if it is named.
SECTIONS     ?= main durability $(if $(findstring rocketmq,$(SYSTEMS)),java) brokers batching engine reads topics failover powercut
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

# Steps without a budget have a quarter fewer rounds. A trial that starts a new cluster has half as many.
FEW    = $(shell expr $(REPS) - $(REPS) / 4)
HALF   = $(shell expr $(REPS) - $(REPS) / 2)
EACH_RUN = --settle=200ms --search=1s --server-warmup=20s --probe-budget=6s --resume $(DURATION:%=--duration=%)

# A step adds rounds until its comparisons are decided or its budget is spent. If REPS is given, it has that many instead.
FIXED = $(filter-out file,$(origin REPS))
within = $(if $(FIXED),--reps=$(REPS) --duration=2s --warmup=500ms,--budget=$(or $(BUDGET),$(1))) $(EACH_RUN)

# Pulsar, and replicas under a pipelined load, cannot be measured in short turns. All cells of a run share one method,
# so these have steps of their own.
LONG_ROUNDS = --duration=$(or $(DURATION),5s)

# These sections are parts of the section "brokers".
IN_BROKERS = benchmarks streaming end-to-end modes

# A report keeps the programs that it began with, so that all its figures are of one build.
MEASURE = $(REPORT_DIR)/bin/rmqbench

# drivers is those of a list of systems that match some patterns, and rmq.
words_of = $(subst $(comma), ,$(1))
drivers  = $(subst $(empty) $(empty),$(comma),$(strip $(filter $(2),$(filter-out ours,$(call words_of,$(1)))) ours))

# Who takes part in a durability class. Pulsar has one bookie, which syncs by default. The slaves of Apache RocketMQ
# confirm without a sync.
CACHED       = kafka nats rabbitmq rocketmq
SYNCED_GROUP = kafka nats rabbitmq
CACHED_ONE   = --driver=$(call drivers,$(SYSTEMS),$(CACHED) artemis)
CACHED_THREE = --driver=$(call drivers,$(SYSTEMS),$(CACHED) rocketmq-dledger) --flush=async --repl=group
SYNCED_ONE   = --driver=$(call drivers,$(SYSTEMS),%) --flush=sync
SYNCED_THREE = --driver=$(call drivers,$(SYSTEMS),$(SYNCED_GROUP)) --flush=sync --repl=group
WITH_KAFKA   = --driver=$(call drivers,$(SYSTEMS),kafka)

# The README shows these two, so they have no other flags.
STEP_main       = --flush=sync --repl=raft --resume $(MAIN_FLAGS)
STEP_durability = durability --resume $(MAIN_FLAGS)

AT_FULL_SPEED = run --rate=max --segment=64MiB
AT_LOW_RATE   = --load=waiting --rate=1000
END_TO_END    = --load=end-to-end --rate=10000
ALL_MODES     = --driver=ours --flush=async,sync --repl=none,async,sync,raft

# The two loads with consumers differ in their number: a table with full speed has no verdict on the latency to them.
STEP_java = run --driver=rocketmq-java,ours-java --rate=max --also=--flush=sync --also=--consumers=2 --also='--consumers=1 --rate=2000' \
	$(call within,5m) $(REPORT_FLAGS)

STEP_modes-waiting   = $(AT_FULL_SPEED) $(ALL_MODES) --load=waiting $(call within,2m) $(REPORT_FLAGS)
STEP_modes-link      = $(AT_FULL_SPEED) --driver=ours --load=waiting --repl=async,sync,raft --link-delay=1ms $(call within,90s) $(REPORT_FLAGS)
STEP_modes-streaming = $(AT_FULL_SPEED) $(ALL_MODES) --load=streaming --also='--flush=async --repl=none --masters=2' \
	$(call within,7m) $(LONG_ROUNDS) --warmup=500ms --search=0s $(REPORT_FLAGS)

# All loads of a durability class are in one step, so that each JVM warms up once.
STEP_brokers = $(AT_FULL_SPEED) $(CACHED_ONE) --load=waiting,streaming,neighbour --also='$(AT_LOW_RATE)' --also='$(END_TO_END)' \
	$(call within,14m) $(REPORT_FLAGS)

# The p99 at a fixed rate would take half of this budget, so it gets more rounds only with BUDGET or REPS.
STEP_brokers-durable = $(AT_FULL_SPEED) $(SYNCED_ONE) --load=streaming --also='$(AT_LOW_RATE)' \
	--also='$(CACHED_THREE)' --also='$(CACHED_THREE) $(AT_LOW_RATE)' --also='$(SYNCED_THREE)' --also='$(SYNCED_THREE) $(END_TO_END)' \
	$(call within,18m) $(LONG_ROUNDS) $(if $(BUDGET)$(FIXED),,--schedule-reps=$(HALF)) $(REPORT_FLAGS)

STEP_batching = run $(WITH_KAFKA) --producers=4 --window=4096 --rate=max --size=100B,1KiB --also='--size=100B --consumers=2' \
	$(call within,5m) --warmup=500ms
STEP_steady   = run $(WITH_KAFKA) --load=streaming --rate=max --retain=8GiB --reps=1 --duration=10m --resume
STEP_engine   = run --driver=embedded --flush=async,sync --rate=max --also=--write=mmap,mmap-warmed,direct \
	$(if $(LOGS),--also=--driver=$(LOGS)) --segment=256MiB $(call within,6m) --warmup=500ms
STEP_reads    = run --driver=wire --load=catch-up --backlog=256MiB --segment=64MiB --topics=1,256 --read=mmap,pread \
	--reps=$(FEW) --duration=2s --warmup=500ms $(EACH_RUN)

STEP_failover-systems = failover --driver=$(subst rocketmq,rocketmq$(comma)rocketmq-dledger,$(call drivers,$(SYSTEMS),$(CACHED))) --trials=$(HALF)
STEP_failover-raft    = failover $(LOADED_FLAGS)
STEP_failover-slave   = failover --repl=async --events=kill --trials=$(REPS) --log=256MiB

# Without fsync the load must outlast the 30 s after which the kernel writes back by default.
STEP_powercut-async = powercut --driver=$(call drivers,$(CUT_SYSTEMS),$(CACHED) artemis) --flush=async --resume $(CUT_FLAGS)
STEP_powercut-sync  = powercut --driver=$(call drivers,$(CUT_SYSTEMS),%) --flush=sync --duration=3s --resume $(CUT_FLAGS)
STEP_powercut-group = powercut --driver=$(call drivers,$(CUT_SYSTEMS),$(SYNCED_GROUP)) --flush=sync --repl=group --duration=3s --resume $(CUT_FLAGS)

STEPS  = main durability java modes-waiting modes-link modes-streaming brokers-durable brokers batching steady engine reads
STEPS += failover-systems failover-raft failover-slave powercut-async powercut-sync powercut-group

# If RUN is a single run, it fills one section of a page. Without --section it would replace a page that has none.
ONE_RUN     = $(and $(RUN),$(filter %-run.tar.gz,$(RUN))$(wildcard $(RUN)/manifest.json))
RUN_NAMED   = $(filter $(IN_BROKERS) batching steady,$(patsubst %-run.tar.gz,%,$(notdir $(RUN))))
RUN_SECTION = $(and $(ONE_RUN),--section=$(if $(filter file,$(origin SECTIONS)),$(or $(RUN_NAMED),benchmarks),$(SECTIONS)))
PUBLISH     = --publish $(PAGE) $(if $(filter file,$(origin PAGE)),$(RUN_SECTION) --overview README.md,$(filter-out --section=benchmarks,$(RUN_SECTION)))

.PHONY: report report-peers $(addprefix report-,topics failover powercut $(IN_BROKERS) $(STEPS))
.NOTPARALLEL: report report-brokers

report: build $(if $(RUN),,$(SECTIONS:%=report-%)) ## measure and write docs/PERFORMANCE.md, in a little over 2 hours on an idle machine (needs root); it resumes until REPORT_DIR is removed; SECTIONS=engine, SYSTEMS=kafka,ours and REPS=1 take a part, RUN=ARCHIVE only writes
	$(BIN)/rmqbench report $(or $(RUN),$(REPORT_DIR)) $(PUBLISH)
	@for s in $(if $(RUN),,$(STEPS)); do [ ! -e $(REPORT_DIR)/$$s.failed ] || \
		{ echo "make report: a system has failed in the step $$s; the full tables name it"; exit 1; }; done

report-peers: build
	@for p in $(sort $(filter-out ours,$(call words_of,$(SYSTEMS) $(CUT_SYSTEMS) $(if $(filter engine,$(SECTIONS)),$(LOGS))))); do \
		[ -e $(PEERS_DIR)/$$p ] || $(MAKE) peer-$$p || echo "make report: $$p is left out"; done
	@[ -x $(MEASURE) ] || { new=$(REPORT_DIR)/bin.new; rm -rf $$new && mkdir -p $$new && \
		cp $(BIN)/rmqbench $(BIN)/programs/* $$new && ln -s $(PEERS_DIR) $$new/peers && mv $$new $(REPORT_DIR)/bin; }

$(IN_BROKERS:%=report-%): report-brokers
report-brokers: $(filter report-modes-% report-brokers-%,$(STEPS:%=report-%))
report-failover: $(filter report-failover-%,$(STEPS:%=report-%))
report-powercut: $(filter report-powercut-%,$(STEPS:%=report-%))

# A complete step also ends with 1 if a system has failed its audit. That is a result: it is published, and the report
# fails afterwards. Publishing rejects an incomplete step. With 3 it has broken measurements, which the tables leave out.
step = rm -f $(REPORT_DIR)/$*.failed; $(MEASURE) $(STEP_$*) --out=$(REPORT_DIR)/$* || \
	{ code=$$?; [ $$code = 3 ] || { [ $$code = 1 ] && touch $(REPORT_DIR)/$*.failed; }; }

# A resumed run gets a new budget, so a complete one is resumed only if BUDGET or REPS asks for more rounds.
$(addprefix report-,$(filter-out failover-% powercut-%,$(STEPS))): report-%: report-peers
	$(if $(BUDGET)$(FIXED),,grep -qs '"complete": *true' $(REPORT_DIR)/$*/manifest.json ||) { $(step); }

# A failover does not resume.
$(addprefix report-,$(filter failover-%,$(STEPS))): report-%: report-peers
	[ -e $(REPORT_DIR)/$*/outages.json ] || grep -qs '"complete": *true' $(REPORT_DIR)/$*/failover.json || { rm -rf $(REPORT_DIR)/$*; $(step); }

$(addprefix report-,$(filter powercut-%,$(STEPS))): report-%: report-peers
	$(step) || { [ $$code = 2 ] && echo "make report: no power cuts"; }

# Each point warms a new JVM up, so systems with files for each topic get two points.
SWEEP_TOPICS = $(MEASURE) sweep topics --reps=$(FEW) --duration=$(or $(DURATION),2s) --server-warmup=20s --budget=1h --out=$(REPORT_DIR)/topics

report-topics: report-peers
	$(SWEEP_TOPICS) --only=lite,ordinary$(if $(findstring nats,$(SYSTEMS)),$(comma)nats-subjects) --topics=1,1000,100000,1000000 -- --search=1s
	$(SWEEP_TOPICS) --only=$(subst ours,ordinary,$(call drivers,$(SYSTEMS),$(CACHED))) --topics=1,1000 -- --search=1s
