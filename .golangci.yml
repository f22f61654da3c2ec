# golangci-lint v2; `make lint` runs it at the version pinned in the Makefile.
version: "2"

run:
  # .ci/lint-variants checks the files that these tags leave out.
  build-tags: [e2e, helm, kafka, synctests]

issues:
  max-issues-per-linter: 0
  max-same-issues: 0

linters:
  default: none
  enable:
    - errcheck
    - errorlint
    - forbidigo
    - govet
    - ineffassign
    - modernize
    - nolintlint
    - staticcheck
    - unused
  settings:
    errcheck:
      # What must be durable is synced first, and the error of Sync is checked;
      # closing afterwards, or after reading, has nothing left to report. A
      # deadline cannot be set only on a closed connection, and the next read
      # or write says so. A table that cannot be printed has nobody to tell.
      exclude-functions:
        - (io.Closer).Close
        - (io.ReadCloser).Close
        - (net.Conn).Close
        - (net.Conn).SetDeadline
        - (net.Conn).SetReadDeadline
        - (net.Conn).SetWriteDeadline
        - (net.Listener).Close
        - (*net.TCPConn).Close
        - (*os.File).Close
        - (*github.com/gofrs/flock.Flock).Close
        - (*math/rand.Rand).Read
        - (*math/rand/v2.ChaCha8).Read
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^time\.Sleep$
          msg: wait on a channel, an index or a context; a sleep is too short on a busy machine and too long on any other
        - pattern: ^fmt\.Print(|f|ln)$
          msg: only cmd prints; log through hclog, or write to an io.Writer that was handed over
        - pattern: ^kerr\.(\w+AuthorizationFailed|SecurityDisabled)$
          msg: only proxy/rights reads a broker's answer for a permission
        - pattern: ^(print|println)$
          msg: left over from debugging
    # The default checks without the quick fixes, which are matters of taste.
    staticcheck:
      checks: [all, -ST1000, -ST1003, -ST1016, -ST1020, -ST1021, -ST1022, -QF*]
    # What go fix proposes, and nothing more.
    modernize:
      disable: [importcomment, reflecttypeassert, slicesclip]
    nolintlint:
      require-explanation: true
      require-specific: true
  exclusions:
    rules:
      # Raft is a name.
      - source: '"Raft group '
        linters: [staticcheck]
        text: ST1005
      - path: ^(cmd|e2e/bench/bare\w+|e2e/waysout/goka)/
        linters: [forbidigo]
        text: fmt\.Print
      - path: ^(proxy/rights|internal|cmd|kafkawire)/|_test\.go$|^e2e/harness/
        linters: [forbidigo]
        text: only proxy/rights
      # A test ends before an error of Close could matter to it.
      - path: _test\.go$|^e2e/harness/
        linters: [errcheck]
        text: \.Close
