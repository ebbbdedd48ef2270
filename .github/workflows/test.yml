# Each push: the newcomer's tests and the smoke test on every supported version of Node.js and on the systems that
# laptops run, and the whole gate once, split among several machines.
name: test
on:
  push:
    branches: ['**']
  pull_request:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 20
    strategy:
      fail-fast: false
      matrix:
        node: ['20', '22', '24']
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: ${{ matrix.node }}
          cache: npm
      - run: npm test
      - run: node .ci/smoke-demo.mjs

  laptops:
    runs-on: ${{ matrix.os }}
    # Nobody has seen these jobs pass yet, so they do not fail the workflow. Remove this line once they have passed.
    continue-on-error: true
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        os: [macos-latest, windows-latest]
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: '22'
          cache: npm
      - run: node bin/setup.mjs
        id: setup
      - run: node .ci/smoke-demo.mjs
      - run: npm test
        if: ${{ !cancelled() && steps.setup.outcome == 'success' }}

  gate:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        # `long I/N` passes --shard=I/N to Vitest, so each I from 1 to N must be listed.
        part: [quick, long 1/4, long 2/4, long 3/4, long 4/4]
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: '20'
          cache: npm
      - run: .ci/run ${{ matrix.part }}
