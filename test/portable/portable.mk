# Included by the Makefile at the top. macOS, Windows, and the plain path that they take.

CROSS ?= darwin/arm64 darwin/amd64 windows/amd64 windows/arm64
# No file is for one pair of system and architecture, so these two have vet see them all.
VETTED ?= darwin/arm64 windows/amd64
# What has files or sockets of its own.
PLAIN_PACKAGES = ./internal/vfs/... ./internal/certs ./engine ./engine/internal/... ./engine/mappedfile ./engine/storetool ./remoting ./broker

# What make test runs on other systems. The remaining tests use /proc, namespaces or GNU tools, or for Windows the paths,
# errors and mappings of Unix.
PACKAGES_windows = ./auth ./filter ./message ./engine/format ./engine/internal/logmap ./engine/storetool ./remoting/protocol \
	./broker/lite ./broker/pop ./broker/tablelog ./broker/timer ./broker/transaction ./internal/scratch ./rmqtest
PACKAGES_darwin  = $(PACKAGES_windows) ./engine ./engine/internal/... ./engine/mappedfile ./remoting ./broker ./client ./namesrv
SYSTEM_PACKAGES := $(PACKAGES_$(shell $(GO) env GOHOSTOS 2>/dev/null))

.PHONY: cross test-plain wine-install wine-test

# Without optimisation the compiler is faster, and finds the same errors.
cross: go-version ## build and vet for macOS and Windows
	@set -e; for target in $(CROSS); do echo "$$target"; export GOOS=$${target%/*} GOARCH=$${target#*/}; \
		GOGC=400 $(GO) build -gcflags='all=-N -l -dwarf=false' -ldflags=-w -o $(BIN)/cross/$$GOOS-$$GOARCH/ ./cmd/...; \
		case " $(VETTED) " in *" $$target "*) GOGC=400 $(GO) vet -gcflags='all=-N -l -dwarf=false' ./...;; esac; done

test-plain: go-version ## the tests of engine and broker on Linux, with the files and sockets of macOS and Windows
	$(GO) test $(GOFLAGS_TEST) -tags plain -skip '^$(LONG)$$' $(PLAIN_PACKAGES)

wine-install:
	@command -v wine >/dev/null && command -v x86_64-w64-mingw32-ld >/dev/null || \
		{ apt-get update -qq && apt-get install -y -qq --no-install-recommends wine wine64 binutils-mingw-w64-x86-64 >/dev/null; }

wine-test: go-version wine-install ## the Windows programs under Wine: start, send, consume, kill, recover; installs Debian's Wine
	$(GO) test -tags wine -count=1 -v -timeout 15m ./test/portable
