# Included by the Makefile at the top.

# The linker flag lets time pass behind a mutex, see test/virtual/clock.go.
CLIENT_SIM = $(GO) test -tags clientsim -ldflags=-checklinkname=0 -count=1
# The last release whose client had no contract.
OLD_CLIENT = 93a815b8

.PHONY: client-sim client-sim-short client-sim-old

client-sim: go-version ## the contract of the Go client in SEEDS=1000 simulated runs; SEED=N repeats one, SCENARIO=NAME takes a part, LOG=1 prints events
	RMQ_SEED=$(SEED) RMQ_SEEDS=$(or $(SEEDS),$(if $(SEED),1,1000)) RMQ_SCENARIO=$(SCENARIO) RMQ_LOG=$(LOG) \
		$(CLIENT_SIM) $(if $(LOG),-v) -timeout 0 -run TestContract ./test/clientsim

client-sim-short: go-version ## its first seeds; part of make test
	RMQ_SEED=1 RMQ_SEEDS=16 $(CLIENT_SIM) -run TestContract ./test/clientsim

# An overlay replaces the files of package client with the old ones, which gain only Options.Dialer.
client-sim-old: go-version ## confirm that the simulation fails each point of the contract with an old client; needs a full clone
	@set -e; tmp=$$(mktemp -d); trap 'rm -rf $$tmp' EXIT; \
	git archive $(OLD_CLIENT) client | tar -x -C $$tmp; \
	sed -i 's|^\t"rmq/auth"|&; "rmq/remoting"|; s|^type Options struct {|& Dialer remoting.Dialer|' $$tmp/client/options.go; \
	sed -i 's|remoting.ClientOptions{|& Dialer: o.Dialer,|' $$tmp/client/client.go; \
	for file in $$({ ls client/*.go; cd $$tmp; ls client/*.go; } | sort -u); do \
		printf '"%s":"%s"\n' $$file "$$(ls $$tmp/$$file 2>/dev/null)"; \
	done | paste -sd, | sed 's|.*|{"Replace":{&}}|' > $$tmp/overlay.json; \
	RMQ_OLD_CLIENT=1 $(CLIENT_SIM) -overlay $$tmp/overlay.json -v -run TestEveryPointFails ./test/clientsim
