name: Cache
description: Keeps modules, compiled packages, Kafka's jars, the linter and Helm between runs.

runs:
  using: composite
  steps:
    - uses: actions/cache@v5
      with:
        path: |
          /go/pkg/mod
          ~/.cache/go-build
          /root/.m2
          .cache/*
          !.cache/nightly
        # The Makefile has the versions of the tools.
        key: tools-${{ hashFiles('go.sum', 'Makefile', 'e2e/testdata/pom.xml') }}
        restore-keys: tools-
