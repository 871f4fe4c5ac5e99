# Runs .ci/run, which CONTRIBUTING.md describes.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  ci:
    runs-on: ubuntu-24.04
    # A run without caches also builds the linters and Kubernetes.
    timeout-minutes: 90
    container:
      # .ci/run installs Debian packages. Its Kubernetes cluster and its network namespaces need the privileges.
      image: node:20-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # make compat builds the releases from the history
          persist-credentials: false
      - name: Trust the checkout, which belongs to a user outside of the container
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache: false
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cache
            ~/.npm
            ~/go/pkg/mod
          key: ci-${{ hashFiles('**/go.sum', 'Makefile', 'VERSION', 'clients/node/package-lock.json', 'clients/python/pyproject.toml') }}
          restore-keys: ci-
      - run: .ci/run
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: ci-logs
          path: bin/ci
