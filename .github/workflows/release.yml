# A tag such as v0.1.0 stages the package on npm, where the owner then approves it. This needs no secret, but the package
# must name this file as its trusted publisher. .ci/README.md lists the steps.
name: release
on:
  push:
    tags: ['v*']

permissions:
  contents: read

jobs:
  package:
    runs-on: ubuntu-latest
    # The gate runs as root on Debian 12. .ci/README.md explains the image and its options.
    container:
      image: buildpack-deps:bookworm-scm
      options: --init --privileged --shm-size=2g
      env:
        LANG: C.UTF-8
    timeout-minutes: 150
    steps:
      - run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      # Node.js needs this library, which the image lacks. setup-node runs npm before .ci/run could install it.
      - run: apt-get -qq update && apt-get -qq install -y --no-install-recommends libatomic1
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with:
          node-version: '26'
      - name: The tag is the version of the package
        run: test "$GITHUB_REF_NAME" = "v$(node -p 'require("./package.json").version')"
      - run: .ci/run deep
      - name: Name the repository and the web site
        run: |
          npm pkg set repository.type=git "repository.url=git+https://github.com/$GITHUB_REPOSITORY.git"
          npm pkg set "homepage=https://$GITHUB_REPOSITORY_OWNER.github.io/${GITHUB_REPOSITORY#*/}/"
      - run: npm pack
      - uses: actions/upload-artifact@v7
        with:
          name: package
          path: oxide-kv-*.tgz
          if-no-files-found: error

  # Only this job may stage a version. It checks nothing out and installs nothing, so no dependency or test runs in it.
  publish:
    needs: package
    runs-on: ubuntu-latest
    permissions:
      # npm recognizes the workflow by this token, and shows from which commit the package was built.
      id-token: write
    steps:
      - uses: actions/setup-node@v7
        with:
          # `npm stage` needs npm 11.15, which the first releases of Node.js 26 lack.
          node-version: '>=26.10 <27'
      - uses: actions/download-artifact@v8
        with:
          name: package
      - run: npm stage publish ./oxide-kv-*.tgz --ignore-scripts --access public
