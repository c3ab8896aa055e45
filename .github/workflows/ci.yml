name: CI
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true
jobs:
  check:
    name: ${{ matrix.step }}
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        # The steps of .ci/run, except cluster and cluster-chaos: hosted runners have no cluster tooling.
        step: [test, lint, install, slow, chaos, clients, browser, k6]
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version-file: .nvmrc
          cache: npm
      - uses: mamba-org/setup-micromamba@v2
      - uses: grafana/setup-k6-action@v1
        if: matrix.step == 'k6'
      - run: npm ci
      # Root is required to install packages and to inject disk errors.
      - run: sudo --preserve-env env "PATH=$PATH" .ci/run ${{ matrix.step }}
