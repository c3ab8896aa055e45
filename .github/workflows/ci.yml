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
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version-file: .nvmrc
          cache: npm
      - uses: mamba-org/setup-micromamba@v2
      - uses: grafana/setup-k6-action@v1
      # Root is required to install packages and to inject disk errors.
      - run: sudo --preserve-env env "PATH=$PATH" .ci/run
        env:
          # Hosted runners have no cluster tooling.
          CI_SKIP: cluster cluster-chaos
