# Included by the Makefile at the top. Builds the Java side once per change of its sources (Maven
# fetches the clients, tools and brokers of Apache RocketMQ from Maven Central into ~/.m2) and lets
# it speak with our programs over loopback. Without Java or Maven it says so, loudly, and succeeds.

WIRE_JAVA := test/interop/wire/java
WIRE_SOURCES := $(WIRE_JAVA)/pom.xml $(wildcard $(WIRE_JAVA)/src/main/java/*/*.java)
WIRE_LINES := client49 client54 server49 server54

# Official clients of RocketMQ 5, by language. It takes minutes to compile the one in Rust.
WIRE_FIVE := test/interop/wire/five
FIVE := java python node $(if $(RMQ_INTEROP_SHORT),,rust)

.PHONY: interop interop-short interop-wire

interop: interop-wire ## Apache's unmodified Java clients, mqadmin and brokers against rmq (needs Java and Maven)

interop-short: ## the part of it that CI runs, three tests at a time: most of the time they wait
	RMQ_INTEROP_SHORT=1 $(MAKE) --no-print-directory interop-wire INTEROP_FLAGS='-parallel 3 $(INTEROP_FLAGS)'

interop-wire: build
	@$(MAKE) --no-print-directory peer-seaweedfs || echo "interop: the restore from SeaweedFS is LEFT OUT"
	@if command -v java >/dev/null && command -v javac >/dev/null && command -v mvn >/dev/null; then \
		$(MAKE) --no-print-directory $(WIRE_LINES:%=$(WIRE_JAVA)/target/%/classpath) $(if $(RMQ_INTEROP_SHORT),,$(WIRE_JAVA)/target/proxy55/classpath) $(FIVE:%=$(WIRE_FIVE)/target/%) $(if $(RMQ_INTEROP_SHORT),,$(WIRE_JAVA)/target/cpp) && \
		echo go test -tags interop -count=1 -timeout 60m $(INTEROP_FLAGS) ./test/interop/wire $(INTEROP_ARGS) && \
		go test -tags interop -count=1 -timeout 60m $(INTEROP_FLAGS) ./test/interop/wire $(INTEROP_ARGS); \
	else \
		echo "************************************************************************"; \
		echo "* interop: SKIPPED. No JDK with Maven on PATH, so NO stock client spoke   "; \
		echo "* with our programs. Install a JDK (11 or later) and Maven.               "; \
		echo "************************************************************************"; \
	fi

.PHONY: interop-ha-goldens
interop-ha-goldens: ## let Apache's master and slave speak anew for the samples of replication/ha
	$(MAKE) --no-print-directory interop-wire INTEROP_FLAGS='-run TestApachePair' INTEROP_ARGS=-regenerate

$(WIRE_JAVA)/target/%/classpath: $(WIRE_SOURCES)
	cd $(WIRE_JAVA) && $(INTEROP_MVN) -P $* package
	@touch $@

# Apache publishes a build of its C++ client for amd64 with its Python client.
$(WIRE_JAVA)/target/cpp:
	python3 -m pip install -q --no-deps --target $@ rocketmq-client-python==0.5.0rc2 || echo "interop: the C++ client is LEFT OUT: it needs python3 with pip, on amd64"

$(WIRE_FIVE)/target/java: $(WIRE_FIVE)/pom.xml
	cd $(WIRE_FIVE) && $(INTEROP_MVN) dependency:copy-dependencies -DoutputDirectory=target/java
	@touch $@

$(WIRE_FIVE)/target/python:
	python3 -m pip install -q --target $@ rocketmq-python-client==5.1.2 || echo "interop: the Python client of RocketMQ 5 is LEFT OUT: it needs python3 with pip"

$(WIRE_FIVE)/target/node:
	npm install --silent --no-fund --no-audit --prefix $@ rocketmq-client-nodejs@1.0.8 || echo "interop: the Node client of RocketMQ 5 is LEFT OUT: it needs npm"

$(WIRE_FIVE)/target/rust: $(WIRE_FIVE)/client.rs $(WIRE_FIVE)/Cargo.toml
	cd $(WIRE_FIVE) && cargo build --quiet --target-dir target/cargo && install -D target/cargo/debug/client target/rust/client || \
		echo "interop: the Rust client of RocketMQ 5 is LEFT OUT: it needs cargo"
	@test ! -d $@ || touch $@

.PHONY: bench-failover
bench-failover: build build-faults ## the default events and every client of rmqbench failover, the unmodified Java client 4.9.8 too: REPL=raft OUT=dir ARGS='--trials=100 --rate=50%'
	@if command -v java >/dev/null && command -v mvn >/dev/null; then $(MAKE) --no-print-directory $(WIRE_JAVA)/target/client49/classpath; fi
	$(BIN)/rmqbench failover --repl=$(or $(REPL),raft) $(if $(OUT),--out $(OUT)) \
		--java-client="$$(test ! -f $(WIRE_JAVA)/target/client49/classpath || echo java -Xms256m -Xmx256m -Duser.home=/tmp/rmqbench-java -cp $(WIRE_JAVA)/target/client49/classes:$$(cat $(WIRE_JAVA)/target/client49/classpath) failover.Main)" $(ARGS)

.PHONY: bench-java-consumers
bench-java-consumers: build $(WIRE_JAVA)/target/client49/classpath $(WIRE_JAVA)/target/client54/classpath ## how long unmodified Java consumers pause when a raft leader is killed or frozen, in TRIALS=5 of each
	go test -tags interop -v -timeout 0 -run '^$$' -bench JavaConsumersResume -benchtime $(or $(TRIALS),5)x ./test/interop/wire

.PHONY: lite-soak
lite-soak: programs $(WIRE_FIVE)/target/java ## Java clients make and drop 1,000 lite topics a second while members of a raft group are killed, for SOAK=1h
	RMQ_LITE_SOAK=$(or $(SOAK),1h) go test -tags interop -count=1 -v -timeout 0 -run TestLiteSoak ./test/interop/wire
