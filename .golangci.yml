version: "2"

run:
  timeout: 30m

# Report every finding: .ci/lint compares them with the list of exempt ones.
issues:
  max-issues-per-linter: 0
  max-same-issues: 0
  uniq-by-line: false

# Linters that find defects, not matters of style.
linters:
  default: standard # errcheck, govet, ineffassign, staticcheck, unused
  enable:
    - bodyclose
    - errorlint
    - forbidigo
    - misspell
    - nolintlint
    - rowserrcheck
    - sqlclosecheck
  settings:
    errcheck:
      exclude-functions: # Answers to a terminal, and what was only read.
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
        - (io.ReadCloser).Close
        - (*text/tabwriter.Writer).Flush
    forbidigo:
      analyze-types: true
      forbid:
        - pattern: \.Skip(f|Now)?$
          pkg: ^testing$
          msg: CI would not notice that the test never runs; use package tier or integrationtest
    staticcheck:
      # SA1019: labels.MetricName, which Prometheus itself goes on using.
      checks: ["all", "-SA1019", "-ST*", "-QF*"]
  exclusions:
    generated: strict
    rules:
      # What is written is closed where its error can be returned; what is read, by defer.
      - source: defer .*\.Close\(\)
        linters: [errcheck]
      # A test may close what it is done with, or not.
      - path: _test\.go
        linters: [errcheck, bodyclose]
      - path: internal/(integrationtest|packagetest|tier)/
        linters: [forbidigo]
