# Included by the Makefile at the top. Measures the generated sections of PAGE. Each has a run of its own below
# REPORT_DIR, which resumes after a stop, and is published as soon as it is complete.

RUN_SECTIONS  = benchmarks streaming end-to-end batching steady modes
SECTIONS     ?= $(if $(RUN),$(or $(filter $(RUN_SECTIONS),$(patsubst %-run.tar.gz,%,$(notdir $(RUN)))),benchmarks),$(RUN_SECTIONS) topics failover)
SYSTEMS      ?= kafka,nats,rabbitmq,rocketmq,ours
CUT_SYSTEMS  ?= $(SYSTEMS)$(if $(filter file,$(origin SYSTEMS)),$(comma)artemis$(comma)pulsar)
REPS         ?= 6
DURATION     ?= 3s
CLASSES       = --flush=async,sync --repl=none,group
ROUNDS        = --duration=$(DURATION) --reps=$(REPS) --warmup=1s --settle=500ms
REPORT_FLAGS ?= --load=waiting --rate=max,1000,4000 --schedule-reps=1 $(CLASSES) --segment=64MiB
CUT_FLAGS    ?= $(CLASSES)
LOADED_FLAGS ?= --events=kill --trials=40 --log=1GiB
REPORT_DIR   ?= results/systems
PAGE         ?= docs/PERFORMANCE.md

# A report keeps the programs that it began with. A run resumes only with the same version, and publishing a section
# changes the tree, and so the version of the next build.
MEASURE = $(REPORT_DIR)/bin/rmqbench

# among is those of SYSTEMS that are in a list.
among = $(subst $(empty) $(empty),$(comma),$(filter $(1),$(subst $(comma), ,$(SYSTEMS))))

FLAGS_benchmarks = --driver=$(SYSTEMS) $(ROUNDS) $(REPORT_FLAGS)
FLAGS_streaming  = --driver=$(SYSTEMS) $(ROUNDS) --load=streaming --rate=max $(CLASSES) --segment=64MiB
FLAGS_end-to-end = --driver=$(SYSTEMS) $(ROUNDS) --load=end-to-end $(CLASSES) --segment=64MiB
FLAGS_batching   = --driver=$(call among,kafka ours) $(ROUNDS) --rate=max --flush=async --producers=4 --window=256,4096 --size=100B,1KiB --consumers=0,2
FLAGS_steady     = --driver=$(call among,kafka rocketmq ours) --load=streaming --rate=max --flush=async --retain=8GiB --duration=10m --reps=1
FLAGS_modes      = --driver=ours $(ROUNDS) --load=waiting,streaming --rate=max --flush=async,sync --repl=none,async,sync,raft --link-delay=0,1ms,30ms --segment=64MiB

.PHONY: report report-peers report-topics report-failover $(RUN_SECTIONS:%=report-%)

report: $(SECTIONS:%=report-%) ## measure and publish the generated sections of docs/PERFORMANCE.md, in about 6 hours on a machine that does nothing else; it resumes until REPORT_DIR is removed; SECTIONS=steady, SYSTEMS=kafka,ours and REPS=1 take a part, RUN=DIR publishes a run that is there
	@for s in $(if $(RUN),,$(SECTIONS)); do [ ! -e $(REPORT_DIR)/$$s.failed ] || \
		{ echo "make report: a system has failed its audit in the section $$s; $(PAGE) names it"; exit 1; }; done

.NOTPARALLEL: report

report-peers: build
	@for p in $(if $(RUN),,$(sort $(filter-out ours,$(subst $(comma), ,$(SYSTEMS) $(CUT_SYSTEMS))))); do \
		[ -e $(PEERS_DIR)/$$p ] || $(MAKE) peer-$$p || echo "make report: $$p is left out"; done
	@[ -n '$(RUN)' ] || [ -x $(MEASURE) ] || { new=$(REPORT_DIR)/bin.new; rm -rf $$new && mkdir -p $$new && \
		cp $(BIN)/rmqbench $(BIN)/programs/* $$new && ln -s $(PEERS_DIR) $$new/peers && mv $$new $(REPORT_DIR)/bin; }

# A complete run also ends with 1 if a system has failed its audit. That is a result: it is published, and the report
# fails after its last section. Publishing rejects an incomplete run.
$(RUN_SECTIONS:%=report-%): report-%: report-peers
	$(if $(RUN),,rm -f $(REPORT_DIR)/$*.failed; $(MEASURE) run $(FLAGS_$*) --resume --out $(REPORT_DIR)/$* || \
		{ [ $$? = 1 ] && touch $(REPORT_DIR)/$*.failed; })
	$(if $(RUN)$(filter-out benchmarks,$*),,$(MEASURE) powercut --driver=$(CUT_SYSTEMS) $(CUT_FLAGS) --resume --out $(REPORT_DIR)/$* || \
		{ [ $$? != 130 ] && echo "make report: no power cuts"; })
	$(BIN)/rmqbench report $(or $(RUN),$(REPORT_DIR)/$*) --publish $(PAGE) $(if $(filter file,$(origin PAGE)),--section=$*,$(if $(filter-out benchmarks,$*),--section=$*))

report-topics: report-peers
	$(MEASURE) sweep topics --page=$(PAGE) --budget=2h --out=$(REPORT_DIR)/topics

report-failover: report-peers
	[ -e $(REPORT_DIR)/failover-loaded.done ] || { rm -rf $(REPORT_DIR)/failover-loaded && \
		$(MEASURE) failover $(LOADED_FLAGS) --out=$(REPORT_DIR)/failover-loaded --page=$(PAGE) && touch $(REPORT_DIR)/failover-loaded.done; }
	[ -e $(REPORT_DIR)/failover.done ] || $(MEASURE) failover --driver=$(subst rocketmq,rocketmq$(comma)rocketmq-dledger,$(SYSTEMS)) --trials=3 --page=$(PAGE)
	@mkdir -p $(REPORT_DIR) && touch $(REPORT_DIR)/failover.done
