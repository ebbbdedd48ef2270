# Each night: the randomized tests with a fresh seed, at their full scale. A failure blocks no change, and its log
# says how to repeat it.
name: search
on:
  schedule:
    - cron: '17 3 * * *'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  search:
    runs-on: ubuntu-latest
    # The gate runs as root on Debian 12. .ci/README.md explains the image and its options.
    container:
      image: buildpack-deps:bookworm-scm
      options: --init --privileged --shm-size=2g
      env:
        LANG: C.UTF-8
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4, 5, 6]
    steps:
      - run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      # Node.js needs this library, which the image lacks. setup-node runs npm before .ci/run could install it.
      - run: apt-get -qq update && apt-get -qq install -y --no-install-recommends libatomic1
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with:
          node-version: '26'
          cache: npm
      - run: .ci/run search ${{ matrix.shard }}/6
