# Included by the Makefile. Benchmarks other than the report.

BENCH     ?= .
COUNT     ?= 6
BENCHTIME ?= 1s
REF       ?= HEAD

.PHONY: bench bench-process bench-scaling bench-compare bench-against bench-failover bench-java-consumers growth bench-grpc topics drills-measure

bench: ## the Go benchmarks, ready for benchstat; RMQ_BENCH_QUEUES=80000 for stores of the largest size
	$(GO) test -run '^$$' -bench '$(BENCH)' -count $(COUNT) -timeout 2h ./engine ./engine/internal/... ./message ./internal/namesrv

bench-process: ## the real processes: cold start, memory, pulling a backlog, a replica that catches up or idles
	$(GO) test -run '^$$' -bench . -benchtime 3x -count $(COUNT) -timeout 2h ./internal/bench/driver/wire

bench-scaling: build ## every command, console page and offline tool, and calls of library and client, at 100 times the size; CELLS selects (Linux)
	RMQ_CELLS='$(CELLS)' $(GO) test -tags drills -run '^$$' -bench . -benchtime 1x -v -timeout 1h ./test/scaling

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

bench-failover: build build-faults ## the default events and every client of rmqbench failover, the unmodified Java client 4.9.8 too: REPL=raft OUT=dir ARGS=--trials=100
	@if command -v java >/dev/null && command -v mvn >/dev/null; then $(MAKE) --no-print-directory $(WIRE_JAVA)/target/client49/classpath; fi
	$(BIN)/rmqbench failover --repl=$(or $(REPL),raft) $(if $(OUT),--out $(OUT)) \
		--java-client="$$(test ! -f $(WIRE_JAVA)/target/client49/classpath || echo java -Xms256m -Xmx256m -Duser.home=/tmp/rmqbench-java -cp $(WIRE_JAVA)/target/client49/classes:$$(cat $(WIRE_JAVA)/target/client49/classpath) failover.Main)" $(ARGS)

bench-java-consumers: build $(JAVA_CLIENTS) ## how long unmodified Java consumers pause when a raft leader is killed or frozen, in TRIALS=5 of each
	go test -tags interop -v -timeout 0 -run '^$$' -bench JavaConsumersResume -benchtime $(or $(TRIALS),5)x ./test/interop/wire

# Other names for rmqbench sweep.

growth: build # what a message costs a broker with ten times the topics, connections, messages in flight, consumer groups and log, in about 15 minutes
	$(BIN)/rmqbench sweep growth

bench-grpc: build # the broker's CPU per message for sends, pops and receives over gRPC and remoting; PROFILES=dir keeps a CPU profile of each load; ARGS=--help
	$(BIN)/rmqbench sweep grpc $(ARGS) $(if $(PROFILES),--out=$(PROFILES) -- --profile-broker)

TOPICS_FLAGS ?=

topics: build # throughput, p99, memory and restart from one topic to a million, rmq and the installed peers, into results/topics; ends after about 12 minutes, and resumes when it is made again; TOPICS_FLAGS=--help
	$(BIN)/rmqbench sweep topics $(TOPICS_FLAGS)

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

drills-measure: build # rmqbench sweep timers, transactions, invisible and lite with MESSAGES=200000; ONLY=TimerBurst, TimerPrecision, Transactions, Invisible, Lite or RateOfLite
	$(if $(MEASURE_$(ONLY)),,$(error ONLY=$(ONLY) is unknown: use TimerBurst, TimerPrecision, Transactions, Invisible, Lite or RateOfLite))
	$(foreach sweep,$(MEASURE_$(ONLY)),$(BIN)/rmqbench sweep $(subst $(comma), ,$(sweep)) &&) true
