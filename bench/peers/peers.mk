# Included by the Makefile at the top. Installs the servers of others that rmqbench can measure beside ours, each into a
# folder of its own below bin/peers. Nothing is installed on the system, and nothing starts.

PEERS    ?= kafka nats rabbitmq artemis pulsar rocketmq rocketmq-grpc pebble rocketmq-store chronicle
PEERS_DIR = $(CURDIR)/$(BIN)/peers
NATS      = v2.15.3
NATS_CLI  = v0.5.0
RABBITMQ  = 4.2.4
SEAWEEDFS = 4.18

.PHONY: peers peer-perftest peer-seaweedfs $(PEERS:%=peer-%)

peers: $(PEERS:%=peer-%) ## the brokers and logs that `rmqbench run --driver=kafka,nats,…` starts, into bin/peers; PEERS='kafka nats' takes some

# A log in Java comes with a program that makes the load.
peer-rocketmq-store: GUEST = ApacheStore
peer-chronicle: GUEST = Chronicle

# $(call copy-jars,PROFILE,FOLDER)
copy-jars = mvn -q -B -f bench/peers/pom.xml -P $(1) dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory=$(PEERS_DIR)/$(2)

# A client that cannot share the class path of its server.
peer-rocketmq-grpc: CLIENT = rocketmq-grpc-client

peer-kafka peer-artemis peer-pulsar peer-rocketmq peer-rocketmq-grpc peer-perftest peer-rocketmq-store peer-chronicle: peer-%:
	@command -v mvn >/dev/null && command -v java >/dev/null || { echo "make peers: $* needs a JDK (25 or later) and Maven"; exit 1; }
	rm -rf $(PEERS_DIR)/$*
	$(call copy-jars,$*,$*)
	$(if $(CLIENT),$(call copy-jars,$(CLIENT),$*/client))
	$(if $(GUEST),javac --release 25 -proc:none -cp '$(PEERS_DIR)/$*/*' -sourcepath bench/peers/java -d $(PEERS_DIR)/$* bench/peers/java/$(GUEST).java)

peer-pebble: go-version
	$(GO) -C tools/pebble build -o $(PEERS_DIR)/pebble/wal .

peer-pulsar: peer-pulsar-client
.PHONY: peer-pulsar-client
peer-pulsar-client: go-version
	cd tools/pulsar && CGO_ENABLED=0 $(GO) build -o $(PEERS_DIR)/pulsar-client .

peer-nats: go-version
	GOBIN=$(PEERS_DIR)/nats $(GO) install github.com/nats-io/nats-server/v2@$(NATS)
	GOBIN=$(PEERS_DIR)/nats $(GO) install github.com/nats-io/natscli/nats@$(NATS_CLI)

peer-rabbitmq: peer-perftest
	@command -v micromamba >/dev/null || { echo "make peers: rabbitmq needs micromamba, which installs it with its Erlang from conda-forge"; exit 1; }
	rm -rf $(PEERS_DIR)/rabbitmq
	micromamba create -q -y -p $(PEERS_DIR)/rabbitmq -c conda-forge rabbitmq-server=$(RABBITMQ)

peer-seaweedfs: $(PEERS_DIR)/seaweedfs/bin/weed # the S3 server of `rmqbench run --tier=s3` and of the tests of buckets

$(PEERS_DIR)/seaweedfs/bin/weed:
	@command -v micromamba >/dev/null || { echo "make peer-seaweedfs: it needs micromamba, which installs it from conda-forge"; exit 1; }
	rm -rf $(PEERS_DIR)/seaweedfs
	micromamba create -q -y -p $(PEERS_DIR)/seaweedfs -c conda-forge seaweedfs=$(SEAWEEDFS)

.PHONY: bench-apache bench-dledger

# Apache has two kinds of raft group: its controller mode, and DLedger.
APACHE = rocketmq$(if $(findstring raft,$(REPL)),$(comma)rocketmq-dledger)

bench-apache: build # rmq and Apache RocketMQ in interleaved rounds: REPL=none,async,sync,raft FLUSH=async,sync OUT=dir ARGS='--producers=4 --window=64'
	@[ -e $(PEERS_DIR)/rocketmq ] || $(MAKE) peer-rocketmq
	$(BIN)/rmqbench run --driver=$(APACHE),ours --repl=$(or $(REPL),none) --flush=$(or $(FLUSH),async) $(if $(OUT),--out=$(OUT)) \
		$(or $(ARGS),--load=waiting$(comma)streaming --rate=max --reps=6)

bench-dledger: build # kill the leader of a DLedger group of Apache RocketMQ, and of a raft group of rmq: ARGS=--trials=30
	@[ -e $(PEERS_DIR)/rocketmq ] || $(MAKE) peer-rocketmq
	$(BIN)/rmqbench failover --driver=rocketmq-dledger,ours --flush=$(or $(FLUSH),async) --trials=10 $(ARGS)

.PHONY: bench-turns

TURNS_FLAGS ?= --driver=ours,kafka,nats --load=streaming

bench-turns: build ## check that short turns give the ratios of long rounds, for the matrix in TURNS_FLAGS, in COUNT=6 rounds of each
	$(GO) test -c -o $(BIN)/turns.test ./cmd/rmqbench
	RMQ_TURNS_FLAGS='$(TURNS_FLAGS)' unshare --net $$([ $$(id -u) = 0 ] || echo --map-root-user) \
		$(BIN)/turns.test -test.v -test.run '^$$' -test.bench '^BenchmarkTurns$$' -test.benchtime $(COUNT)x
