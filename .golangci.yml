version: "2"

linters:
  default: none
  enable:
    - copyloopvar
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
