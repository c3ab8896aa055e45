# Fails on an outdated Node.js runtime or a known advisory. The release workflow runs it first.
name: Audit
on:
  schedule:
    - cron: '23 5 * * *'
  workflow_dispatch:
  workflow_call:
permissions:
  contents: read
jobs:
  audit:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version-file: .nvmrc
          package-manager-cache: false
      - run: npm ci
      - run: npm run audit
