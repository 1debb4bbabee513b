version: "2"

linters:
  default: none
  enable:
    - copyloopvar
    - depguard
    - errcheck
    - errorlint
    - fatcontext
    - forbidigo
    - govet
    - ineffassign
    - misspell
    - nilerr
    - noctx
    - nolintlint
    - revive
    - sloglint
    - staticcheck
    - testifylint
    - thelper
    - unconvert
    - unparam
    - unused
    - usetesting
  settings:
    depguard:
      rules:
        ground:
          files: ["**/internal/binenc/*.go", "**/internal/buffers/*.go", "**/internal/vfs/*.go", "**/internal/run/*.go", "**/internal/watermark/*.go", "**/internal/config/*.go", "!$test"]
          list-mode: lax
          allow: ["rmq/internal/host"]
          deny: [{pkg: "rmq/", desc: "the ground floor imports only package host"}]
        daemons:
          files: ["**/internal/bakfile/*.go", "**/internal/daemon/*.go", "!$test"]
          deny:
            - {pkg: "rmq/message", desc: "no domain words"}
            - {pkg: "rmq/remoting", desc: "no domain words"}
            - {pkg: "rmq/engine", desc: "no domain words"}
            - {pkg: "github.com", desc: "the standard library does"}
        values:
          files: ["**/message/*.go", "**/engine/format/*.go", "**/remoting/protocol/*.go", "**/filter/*.go", "!$test"]
          deny:
            - {pkg: "rmq/engine", desc: "bytes in, values out"}
            - {pkg: "rmq/internal/vfs", desc: "bytes in, values out"}
            - {pkg: "rmq/results", desc: "imports go down"}
            - {pkg: "rmq/bench", desc: "imports go down"}
        engine:
          files: ["**/engine/*.go", "**/engine/internal/*/*.go", "**/engine/mappedfile/*.go", "!$test"]
          deny:
            - {pkg: "rmq/replication", desc: "the engine knows nothing of other machines"}
            - {pkg: "rmq/remoting", desc: "imports never go sideways"}
            - {pkg: "rmq/client", desc: "imports go down"}
            - {pkg: "rmq/broker", desc: "imports go down"}
            - {pkg: "rmq/results", desc: "imports go down"}
            - {pkg: "rmq/bench", desc: "imports go down"}
            - {pkg: "github.com/spf13", desc: "flags belong to cmd"}
        remoting:
          files: ["**/remoting/*.go", "!$test"]
          deny:
            - {pkg: "rmq/engine", desc: "imports never go sideways"}
            - {pkg: "rmq/broker", desc: "imports go down"}
            - {pkg: "rmq/client", desc: "imports go down"}
            - {pkg: "rmq/replication", desc: "imports never go sideways"}
        client:
          files: ["**/client/*.go", "!$test"]
          deny:
            - {pkg: "rmq/engine", desc: "imports never go sideways"}
            - {pkg: "rmq/broker", desc: "imports go down"}
            - {pkg: "rmq/namesrv", desc: "imports go down"}
            - {pkg: "rmq/bench", desc: "imports go down"}
            - {pkg: "github.com/spf13", desc: "flags belong to cmd"}
        replication:
          files: ["**/replication/*.go", "**/replication/ha/*.go", "**/replication/raftlog/**", "!$test"]
          deny:
            - {pkg: "rmq/remoting", desc: "it has a wire of its own"}
            - {pkg: "rmq/client", desc: "imports never go sideways"}
            - {pkg: "rmq/broker", desc: "imports go down"}
            - {pkg: "rmq/namesrv", desc: "imports go down"}
            - {pkg: "github.com/spf13", desc: "flags belong to cmd"}
        broker:
          files: ["**/broker/*.go", "**/broker/internal/**", "!$test"]
          deny:
            - {pkg: "rmq/namesrv", desc: "imports never go sideways"}
            - {pkg: "rmq/client", desc: "imports never go sideways"}
            - {pkg: "rmq/results", desc: "a broker leaves no evidence"}
            - {pkg: "rmq/bench", desc: "imports go down"}
            - {pkg: "github.com/spf13", desc: "flags belong to cmd"}
        namesrv:
          files: ["**/namesrv/*.go", "!$test"]
          deny:
            - {pkg: "rmq/engine", desc: "a name server stores nothing"}
            - {pkg: "rmq/broker", desc: "imports never go sideways"}
            - {pkg: "rmq/replication", desc: "a name server stores nothing"}
            - {pkg: "github.com/spf13", desc: "flags belong to cmd"}
        results:
          files: ["**/results/*.go", "**/results/report/*.go", "!$test"]
          deny:
            - {pkg: "rmq/engine", desc: "a report is rebuilt from its files alone"}
            - {pkg: "rmq/bench", desc: "imports go down"}
        bench:
          files: ["**/bench/*.go", "**/bench/probe/*.go", "!$test"]
          deny:
            - {pkg: "rmq/engine", desc: "drivers import the engine, the harness does not"}
            - {pkg: "rmq/broker", desc: "drivers import it"}
            - {pkg: "rmq/client", desc: "drivers import it"}
    forbidigo:
      forbid:
        - pattern: ^fmt\.Print.*$
          msg: only commands print
        - pattern: ^(require|assert)\.Neverf?$
          msg: its last poll outlives the call; use labtest.Never
    errcheck:
      # A message that standard output or error does not take has nowhere else to go.
      exclude-functions: [fmt.Fprint, fmt.Fprintf, fmt.Fprintln]
    testifylint:
      # Figures counted by hand are compared exactly.
      disable: [float-compare]
    thelper:
      # Helpers take testing.TB as t and say t.Helper() where a line number of theirs would not help.
      test: {begin: false, name: false}
      tb: {begin: false, name: false}
      benchmark: {begin: false, name: false}
      fuzz: {begin: false, name: false}
    nolintlint:
      require-specific: true
      require-explanation: true
    revive:
      rules:
        - name: exported
          arguments: [disableStutteringCheck]
        - name: blank-imports
        - name: context-as-argument
        - name: error-naming
        - name: error-return
        - name: errorf
        - name: increment-decrement
        - name: indent-error-flow
        - name: range
        - name: receiver-naming
        - name: superfluous-else
        - name: unreachable-code
        - name: var-declaration
  exclusions:
    generated: lax
    rules:
      - path: cmd/
        linters: [forbidigo]
      - path: _test\.go
        linters: [errcheck, noctx, unparam]

issues:
  max-issues-per-linter: 0
  max-same-issues: 0

formatters:
  # Not gofumpt: it takes a module path without a dot for the standard library and undoes gci.
  enable: [gci, gofmt]
  settings:
    gci:
      sections: [standard, default, localmodule]
