# Builds the packages of a tag once CI has passed on it, and leaves them in a draft. docs/internals/development.md has the other steps.
name: Release

on:
  push:
    tags: ["v[1-9]*"]

permissions:
  contents: read

jobs:
  ci:
    uses: ./.github/workflows/ci.yml

  build:
    needs: ci
    runs-on: ubuntu-latest
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
      - name: The tag is the version
        run: test "$GITHUB_REF_NAME" = "v$(deploy/package/version)"
      - run: make dist
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md. Built with $(go env GOVERSION)." dist/*
        env:
          GH_TOKEN: ${{ github.token }}
