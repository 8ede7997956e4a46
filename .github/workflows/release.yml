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

  audit:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
      - uses: actions/setup-node@a0853c24544627f65ddf259abe73b1d18a591444 # v5.0.0
        with:
          node-version: 26
      - name: Check the advisories of the npm packages' dependencies
        # `--include=prod` replaces the `include=dev` of .npmrc, which would win over `--omit=dev`.
        run: npm audit --workspaces --include=prod --omit=dev --omit=peer
      - name: Check the advisories of the oldest and the newest dependencies that the Python package allows
        run: |
          for resolution in lowest-direct highest; do
            pipx run uv pip compile --all-extras --resolution "$resolution" --output-file "$resolution.txt" clients/python/pyproject.toml
            pipx run pip-audit --strict --no-deps --disable-pip --requirement "$resolution.txt"
          done

  build:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
      - uses: actions/setup-node@a0853c24544627f65ddf259abe73b1d18a591444 # v5.0.0
        with:
          node-version: 26
      - run: node scripts/check-release.mjs "$GITHUB_REF_NAME"
      - run: npm ci
      - name: Link the package to this repository
        run: |
          url="$GITHUB_SERVER_URL/$GITHUB_REPOSITORY"
          npm pkg set --workspaces repository.type=git repository.url="git+$url.git" bugs.url="$url/issues" homepage="$url#readme"
      - run: pipx run build --outdir release/python clients/python
      - run: npm pack --workspaces --pack-destination release
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: packages
          path: release

  npm:
    needs: [test, audit, build]
    runs-on: ubuntu-latest
    environment: release
    permissions:
      id-token: write
    steps:
      - uses: actions/setup-node@a0853c24544627f65ddf259abe73b1d18a591444 # v5.0.0
        with:
          node-version: 26
      - uses: actions/download-artifact@634f93cb2916e3fdff6788551b99b062d0335ce0 # v5.0.0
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
    needs: [test, audit, build]
    runs-on: ubuntu-latest
    environment: release
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@634f93cb2916e3fdff6788551b99b062d0335ce0 # v5.0.0
        with:
          name: packages
      - uses: pypa/gh-action-pypi-publish@release/v1
        with:
          packages-dir: python
