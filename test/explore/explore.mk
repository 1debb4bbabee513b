# Included by the Makefile at the top.

# The linker flag lets time pass behind a mutex, see test/virtual/clock.go.
EXPLORER := go test -tags explore -ldflags=-checklinkname=0 -count=1 -run TestExplore

.PHONY: explore explore-short

explore: go-version ## every ordered triple of events under every pair of switches, in a small world with a virtual clock; ends after EXPLORE=60m
	@i=0; n=$$(nproc); pids=; while [ $$i -lt $$n ]; do \
		RMQ_RESULTS=$(CURDIR)/internal/lab/fault RMQ_EXPLORE=$(or $(EXPLORE),60m) RMQ_SHARE=$$i/$$n $(EXPLORER) -v -timeout 0 ./test/explore & pids="$$pids $$!"; i=$$((i+1)); done; \
	bad=0; for pid in $$pids; do wait $$pid || bad=1; done; $(GO) generate ./internal/lab/fault; exit $$bad

explore-short: go-version ## some scenarios of the explorer; what CI runs
	RMQ_CRASH_SEED=1 $(EXPLORER) -timeout 10m ./test/explore
