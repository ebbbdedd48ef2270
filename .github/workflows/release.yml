# A tag such as v0.1.0 publishes the package. This needs the secret NPM_TOKEN in the settings of the repository
# (Secrets and variables, Actions).
name: release
on:
  push:
    tags: ['v*']

permissions:
  contents: read

jobs:
  package:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: '24'
      - name: The tag is the version of the package
        run: test "$GITHUB_REF_NAME" = "v$(node -p 'require("./package.json").version')"
      - run: .ci/run
      - name: Name the repository and the web site
        run: |
          npm pkg set repository.type=git "repository.url=git+https://github.com/$GITHUB_REPOSITORY.git"
          npm pkg set "homepage=https://$GITHUB_REPOSITORY_OWNER.github.io/${GITHUB_REPOSITORY#*/}/"
      - run: npm pack
      - uses: actions/upload-artifact@v4
        with:
          name: package
          path: oxide-kv-*.tgz
          if-no-files-found: error

  # Only this job has the token. It checks nothing out and installs nothing, so no dependency or test can read it.
  publish:
    needs: package
    runs-on: ubuntu-latest
    permissions:
      # npm shows from which commit the package was built.
      id-token: write
    steps:
      - uses: actions/setup-node@v4
        with:
          node-version: '24'
      - uses: actions/download-artifact@v4
        with:
          name: package
      - run: |
          npm config set "$(npm config get registry | cut -d : -f 2):_authToken" "$NPM_TOKEN"
          npm publish ./oxide-kv-*.tgz --ignore-scripts --provenance --access public
        env:
          NPM_TOKEN: ${{ secrets.NPM_TOKEN }}
