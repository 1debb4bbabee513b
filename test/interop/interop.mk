# Included by the Makefile. Builds the Java harnesses once per change of their sources, and fetches the clients of other languages.

INTEROP_MVN ?= MAVEN_OPTS='-XX:TieredStopAtLevel=1 -XX:+UseSerialGC' mvn -q -B # half the work: each run is short

STORE_JAVA  := test/interop/java
FRAMES_JAVA := test/interop/frames
WIRE_JAVA   := test/interop/wire/java
WIRE_FIVE   := test/interop/wire/five

STORE_CLASSES  := $(STORE_JAVA)/target/store49/classpath $(STORE_JAVA)/target/store53/classpath
FRAMES_CLASSES := $(FRAMES_JAVA)/target/frames49/classpath $(FRAMES_JAVA)/target/frames53/classpath
JAVA_CLIENTS   := $(WIRE_JAVA)/target/client49/classpath $(WIRE_JAVA)/target/client54/classpath
JAVA_SERVERS   := $(WIRE_JAVA)/target/server49/classpath $(WIRE_JAVA)/target/server54/classpath
# The official clients of RocketMQ 5. It takes minutes to compile the one in Rust.
FIVE_CLIENTS   := $(addprefix $(WIRE_FIVE)/target/,java python node $(if $(SHORT),,rust))

java-sources = $(1)/pom.xml $(wildcard $(1)/src/main/java/*/*.java)
define package-java
	@command -v javac >/dev/null && command -v mvn >/dev/null || { echo "make: this needs a JDK (25 or later) and Maven 3.10"; exit 1; }
	cd $(<D) && $(INTEROP_MVN) -P $* package
	@touch $@
endef

$(STORE_JAVA)/target/%/classpath: $(call java-sources,$(STORE_JAVA))
	$(package-java)

$(FRAMES_JAVA)/target/%/classpath: $(call java-sources,$(FRAMES_JAVA))
	$(package-java)

$(WIRE_JAVA)/target/%/classpath: $(call java-sources,$(WIRE_JAVA))
	$(package-java)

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

.PHONY: interop-programs interop-goldens interop-ha-goldens interop-frames-goldens

interop-programs: peer-seaweedfs $(STORE_CLASSES) $(FRAMES_CLASSES) $(JAVA_CLIENTS) $(JAVA_SERVERS) $(FIVE_CLIENTS)

interop-goldens: # let Apache write the sample directories of test/compat anew
	$(MAKE) suite NAME=interop-store SHORT=1 ARGS='-run TestGoldens -regenerate'

interop-ha-goldens: # let Apache's master and slave speak anew for the samples of internal/replica/ha
	$(MAKE) suite NAME=interop ARGS='-run TestApachePair -regenerate'

interop-frames-goldens: $(FRAMES_CLASSES) # let the Java client write the sample frames of test/compat anew
	java -cp $(FRAMES_JAVA)/target/frames49/classes:$$(cat $(FRAMES_JAVA)/target/frames49/classpath) frames.Main encode > test/compat/testdata/wire/client-4.9.8.jsonl
	java -cp $(FRAMES_JAVA)/target/frames53/classes:$$(cat $(FRAMES_JAVA)/target/frames53/classpath) frames.Main encode > test/compat/testdata/wire/client-5.3.3.jsonl
