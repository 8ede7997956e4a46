# See docs/contributing/releasing.md. Only the jobs that publish have credentials, and they install no dependencies.
name: Release

on:
  push:
    tags: ['v[0-9]+.[0-9]+.[0-9]+']

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/ci.yml
    with:
      all: true

  build:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: 24
      - run: node scripts/check-release.mjs "$GITHUB_REF_NAME"
      - run: npm ci
      - name: Link the package to this repository
        run: |
          url="$GITHUB_SERVER_URL/$GITHUB_REPOSITORY"
          npm pkg set --workspaces repository.type=git repository.url="git+$url.git" bugs.url="$url/issues" homepage="$url#readme"
      - run: pipx run build --outdir release/python clients/python
      - run: npm pack --workspaces --pack-destination release
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: release

  npm:
    needs: [test, build]
    runs-on: ubuntu-latest
    environment: release
    permissions:
      id-token: write
    steps:
      - uses: actions/setup-node@v5
        with:
          node-version: 24
      - uses: actions/download-artifact@v5
        with:
          name: packages
      - name: Publish
        env:
          NPM_TOKEN: ${{ secrets.NPM_TOKEN }}
        run: |
          registry=$(npm config get registry)
          if [ -n "$NPM_TOKEN" ]; then npm config set "${registry#https:}:_authToken" "$NPM_TOKEN"; fi
          npm publish ./holdfast-[0-9]*.tgz --provenance --access public
          npm publish ./holdfast-devtools-*.tgz --provenance --access public

  python:
    needs: [test, build]
    runs-on: ubuntu-latest
    environment: release
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v5
        with:
          name: packages
      - uses: pypa/gh-action-pypi-publish@release/v1
        with:
          packages-dir: python
