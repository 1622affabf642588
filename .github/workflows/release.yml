# A tag such as v0.1.4 gives a draft of a release with all packages. Nothing is sent to PyPI, npm or a registry of images.
name: Release

on:
  push:
    tags: ["v[0-9]*"]
  # A run by hand only builds and checks the packages.
  workflow_dispatch:

permissions:
  contents: read

jobs:
  packages:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    container:
      # The image of steer is made of Debian's packages, and the check needs root.
      image: rust:1-bookworm
      # The layers of containers cannot be on an overlay, so /tmp is a volume.
      options: --privileged --init --volume /tmp
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 22
      - name: Install the tools
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          apt-get update
          apt-get install --yes --no-install-recommends iproute2 python3-pip python3-venv
          rustup toolchain install
      - name: Compare the tag with the version
        if: github.ref_type == 'tag'
        run: |
          version=$(cargo pkgid --package steersman | sed 's/.*[#@]//')
          if [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "::error::the tag is $GITHUB_REF_NAME, but Cargo.toml has the version $version"
            exit 1
          fi
      - run: cargo xtask dist --check --short
      - uses: actions/upload-artifact@v4
        with:
          name: packages-${{ runner.arch }}
          path: |
            target/packages/steersman*
            target/packages/install.sh*
          if-no-files-found: error

  draft:
    if: github.event_name == 'push'
    needs: packages
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v5
        with:
          path: artifacts
      # Both machines have made the install script and the npm helper, with the same bytes.
      - name: Collect and verify the files
        run: |
          mkdir packages
          for artifact in artifacts/*; do cp "$artifact"/* packages; done
          cd packages
          sha256sum --check ../artifacts/*/*.sha256
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "Steersman $GITHUB_REF_NAME" --notes "See CHANGELOG.md." packages/*
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
