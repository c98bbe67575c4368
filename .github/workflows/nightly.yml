# Runs each part of .ci/full in its own job, and long sweeps with new seeds, every night.
name: nightly
on:
  schedule: [{ cron: "17 3 * * *" }]
  workflow_dispatch:
permissions:
  contents: read
jobs:
  full:
    strategy:
      fail-fast: false
      matrix:
        part: [lints, platforms, package, unlocked, seeds, examples, pages, languages, course, canaries, conformance,
          stores, adapters, agreement, replays, servers, assertions, rust_servers, server, fuzz, environments, deploy, docs,
          exercise]
    runs-on: ubuntu-latest
    env:
      CHROMIUM: /usr/bin/google-chrome
      FIREFOX: /usr/bin/firefox
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with:
          node-version-file: package.json
      - uses: mamba-org/setup-micromamba@v2
      - run: sudo sysctl --ignore kernel.apparmor_restrict_unprivileged_userns=0
      # Run as root, because some parts install and start servers.
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/full ${{ matrix.part }}
  seeds:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v7
      - run: PROPTEST_CASES=10000 PROPTEST_RNG_SEED=${{ github.run_id }} cargo test --locked --test split_brain
      - run: SCHISM_SEEDS=20 cargo test --locked -p schism-system-tests --test runs simulator_agreement
      - run: cargo run --locked -- sweep chaos --system raft --seeds ${{ github.run_id }}000+500
      - run: cargo run --locked -- sweep swarm --system raft --seeds ${{ github.run_id }}000+500
