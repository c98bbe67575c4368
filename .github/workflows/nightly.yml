# What takes long, or installs a lot: campaigns on Slurm, Kubernetes and GitHub Actions, every program of the course, and many seeds.
name: nightly
on:
  schedule: [{ cron: "17 3 * * *" }]
  workflow_dispatch:
jobs:
  deploy:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
      - run: cargo build --locked
      - run: tests/deploy/run
  course:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
      - run: SCHISM_COURSE=1 cargo test --locked --package schism-nodes course
  seeds:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
      - run: PROPTEST_CASES=500 PROPTEST_RNG_SEED=${{ github.run_id }} cargo test --locked --test split_brain
      - run: SCHISM_SEEDS=20 cargo test --locked --test schism simulators
      - run: cargo run --locked -- sweep chaos --system raft --seeds ${{ github.run_id }}000+500
      - run: cargo run --locked -- sweep swarm --system raft --seeds ${{ github.run_id }}000+500
