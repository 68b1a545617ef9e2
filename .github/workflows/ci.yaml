# Runs .ci/run for every change, the release checks every week, and the checks that need databases of vulnerabilities.
# Actions are pinned by commit: tags can be moved.
name: CI
on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "23 4 * * 1" # vulnerabilities become known without a push
  workflow_dispatch:

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          fetch-depth: 0 # the released version is in the history
          persist-credentials: false
      - uses: actions/setup-go@4b73464bb391d4059bd26b0524d20df3927bd417 # v6.3.0
        with:
          go-version-file: go.mod
      - run: sudo env "PATH=$PATH" bash .ci/run # root installs packages and mounts file systems

  release-check:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    timeout-minutes: ${{ matrix.part == 'long' && 300 || 120 }}
    strategy:
      fail-fast: false
      matrix:
        part: [slow, kubernetes, peers, services, conformance, clients, browser, docs, hosts, packaging, systemd, platforms, go, mutants, long]
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@4b73464bb391d4059bd26b0524d20df3927bd417 # v6.3.0
        with:
          go-version-file: go.mod
      - run: sudo env "PATH=$PATH" make release-check PARTS=${{ matrix.part }}

  vulnerabilities:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          persist-credentials: false
      - uses: actions/setup-go@4b73464bb391d4059bd26b0524d20df3927bd417 # v6.3.0
        with:
          go-version-file: go.mod
      - run: make vulnerabilities

  image:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          persist-credentials: false
      - run: .ci/install-commands container | xargs -0 -r -n 1 bash -euc
        shell: bash # sets pipefail
      - run: docker build -f deploy/Containerfile -t rowlock:ci .
      - uses: aquasecurity/trivy-action@57a97c7e7821a5776cebc9bb87c984fa69cba8f1 # v0.35.0
        with:
          image-ref: rowlock:ci
          severity: HIGH,CRITICAL
          ignore-unfixed: true
          exit-code: "1"
