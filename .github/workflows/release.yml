# Builds and publishes the version of a tag. CONTRIBUTING.md#make-a-release lists the variables and secrets.
name: Release

on:
  push:
    tags: ['v[0-9]*']

permissions:
  contents: read

jobs:
  ci:
    uses: ./.github/workflows/ci.yml

  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Compare the tag with the file VERSION
        run: |
          if [ "${GITHUB_REF_NAME%%-*}" != "v$(cat VERSION)" ]; then
            echo "the tag is $GITHUB_REF_NAME, but the file VERSION has $(cat VERSION)"
            exit 1
          fi
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache: false
      - uses: actions/setup-node@v4
        with:
          node-version: 20
      - run: release/build "${GITHUB_REF_NAME#v}"
      - uses: actions/upload-artifact@v4
        with:
          name: dist
          path: dist

  # Each registry has its own job, so that a retry does not upload a version twice.
  publish:
    needs: [ci, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        include:
          - {kind: pypi, address: '${{ vars.PYPI_URL }}'}
          - {kind: npm, address: '${{ vars.NPM_URL }}'}
          - {kind: oci, address: '${{ vars.OCI_PATH }}'}
    env:
      KIND: ${{ matrix.kind }}
      ADDRESS: ${{ matrix.address }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          name: dist
          path: dist
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache: false
      - name: Publish, unless the registry has no address
        if: matrix.address != ''
        env:
          TWINE_USERNAME: __token__
          TWINE_PASSWORD: ${{ matrix.kind == 'pypi' && secrets.PYPI_TOKEN || '' }}
          NPM_TOKEN: ${{ matrix.kind == 'npm' && secrets.NPM_TOKEN || '' }}
          OCI_USER: ${{ vars.OCI_USER }}
          OCI_TOKEN: ${{ matrix.kind == 'oci' && secrets.OCI_TOKEN || '' }}
        run: |
          case $KIND in
          pypi) pipx install twine ;;
          npm)
            registry=${ADDRESS#*:}
            npm config set "${registry%/}/:_authToken" "$NPM_TOKEN"
            ;;
          oci) docker login --username "$OCI_USER" --password-stdin "${ADDRESS%%/*}" <<<"$OCI_TOKEN" ;;
          esac
          release/publish "${GITHUB_REF_NAME#v}" "--$KIND" "$ADDRESS"

  page:
    needs: publish
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: dist
          path: dist
      - name: Attach all files, with SHA256SUMS and the list of dependencies, to the release page
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
          PRERELEASE: ${{ contains(github.ref_name, '-') }}
        run: |
          gh release create "$GITHUB_REF_NAME" dist/* --verify-tag --prerelease="$PRERELEASE" \
            --notes "[Changelog]($GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/CHANGELOG.md)"
