# Included by the Makefile at the top.

# The linker flag lets time pass behind a mutex, see test/virtual/clock.go.
SWEEPER = $(GO) test -tags sweep -ldflags=-checklinkname=0 -count=1 -v

.PHONY: sweep sweep-short

sweep: go-version ## fail each read before each final act, under a virtual clock, for hours; SAMPLE=N or CELLS=SCENARIO,FAULT takes some; SEED=N
	RMQ_CRASH_SEED=$(SEED) RMQ_SAMPLE=$(SAMPLE) RMQ_CELLS='$(CELLS)' $(SWEEPER) -timeout 0 ./test/sweep

sweep-short: go-version ## a sample of the sweep; what CI runs
	RMQ_CRASH_SEED=1 RMQ_SAMPLE=150 $(SWEEPER) -timeout 15m ./test/sweep
