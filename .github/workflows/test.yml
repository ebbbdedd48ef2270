# Each push to main and each pull request: the newcomer's tests and the smoke test on the oldest and the latest release
# of Node.js 26 that package.json allows, and on the systems that laptops run, and the whole gate, split among several
# machines. If they pass on main, the page that teaches Raft becomes the repository's web site. For that, choose
# "GitHub Actions" as the source of Pages in its settings.
name: test
on:
  push:
    branches: [main]
  pull_request:

# A newer push to a pull request cancels its older run. Each run on main has a group of its own, because GitHub also
# cancels a run that waits in a group when another one joins it.
concurrency:
  group: test-${{ github.event.pull_request.number || format('run-{0}', github.run_id) }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 20
    strategy:
      fail-fast: false
      matrix:
        node: ['26.1.0', '26']
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with:
          node-version: ${{ matrix.node }}
          check-latest: true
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
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with:
          node-version: '26'
          cache: npm
      - run: node bin/setup.mjs
        id: setup
      - run: node .ci/smoke-demo.mjs
      - run: npm test
        if: ${{ !cancelled() && steps.setup.outcome == 'success' }}

  gate:
    runs-on: ubuntu-latest
    # The gate runs as root on Debian 12. .ci/README.md explains the image and its options.
    container:
      image: buildpack-deps:bookworm-scm
      options: --init --privileged --shm-size=2g
      env:
        LANG: C.UTF-8
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        # `long I/N` passes --shard=I/N to Vitest, so each I from 1 to N must be listed.
        part: [quick, long 1/4, long 2/4, long 3/4, long 4/4]
    steps:
      - run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      # Node.js needs this library, which the image lacks. setup-node runs npm before .ci/run could install it.
      - run: apt-get -qq update && apt-get -qq install -y --no-install-recommends libatomic1
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with:
          node-version: '26'
          cache: npm
      - run: .ci/run ${{ matrix.part }}

  page:
    needs: [test, gate]
    if: github.event_name == 'push' && github.ref == 'refs/heads/main'
    runs-on: ubuntu-latest
    timeout-minutes: 10
    permissions:
      contents: read
      pages: read
    outputs:
      source: ${{ steps.pages.outputs.source }}
    steps:
      # GitHub answers 404 if Pages is off, as it is in a new fork. Any other error fails the job.
      - name: Ask whether Pages is on
        id: pages
        run: |
          if source="$(gh api "repos/$GITHUB_REPOSITORY/pages" --jq .build_type 2>error.txt)"; then
            echo "source=$source" >>"$GITHUB_OUTPUT"
          elif ! grep -q 'HTTP 404' error.txt; then
            cat error.txt
            exit 1
          fi
          [ "$source" = workflow ] || echo '::notice::The page is not deployed, because Pages is not set to "GitHub Actions".'
        env:
          GH_TOKEN: ${{ github.token }}
      - if: steps.pages.outputs.source == 'workflow'
        uses: actions/checkout@v7
      - if: steps.pages.outputs.source == 'workflow'
        uses: actions/setup-node@v7
        with:
          node-version: '26'
          cache: npm
      - if: steps.pages.outputs.source == 'workflow'
        name: Build the page, which is a single file
        run: |
          node bin/setup.mjs
          mkdir site
          cp dist/oxide-kv.html site/
          cp dist/oxide-kv.html site/index.html
      - if: steps.pages.outputs.source == 'workflow'
        uses: actions/upload-pages-artifact@v5
        with:
          path: site

  # Only this job may write the site. It checks nothing out and installs nothing, so no dependency runs in it.
  site:
    needs: page
    if: needs.page.outputs.source == 'workflow'
    runs-on: ubuntu-latest
    concurrency: pages
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.deployment.outputs.page_url }}
    steps:
      - id: deployment
        uses: actions/deploy-pages@v5
