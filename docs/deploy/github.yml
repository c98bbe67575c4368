# Copy this file to .github/workflows/sweep.yml. Every night, it replays the recorded regressions and then sweeps new
# seeds on eight machines for up to an hour.
name: sweep
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

jobs:
  sweep:
    runs-on: ubuntu-latest
    strategy:
      # Keep the other shards running, since they have different seeds.
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4, 5, 6, 7, 8]
    steps:
      - uses: actions/checkout@v4
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cargo/registry
            target
          key: schism-${{ runner.os }}-${{ hashFiles('Cargo.lock') }}
      - run: cargo build --locked --release --package schism-cli
      # Replay the minimized runs of earlier bugs.
      - run: target/release/schism replay sims/regressions
        if: matrix.shard == 1
      # Each workflow run has its own block of a million seeds. Choose a count that the shards finish in time: `merge` fails
      # if any seed is missing.
      # For a search that is limited only by time, use `fuzz --first-seed ${{ github.sha }}` in place of `sweep` and its seeds.
      - name: sweep
        if: ${{ !cancelled() }}
        run: >
          target/release/schism sweep every-fault --seeds ${{ github.run_id }}000000+8000 --shard ${{ matrix.shard }}/8 --time-limit 1h
          --max-failures 20 --out part-${{ matrix.shard }}.jsonl --annotations
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: part-${{ matrix.shard }}
          path: |
            part-${{ matrix.shard }}.jsonl
            target/schism/*.toml

  merge:
    needs: sweep
    if: always()
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cargo/registry
            target
          key: schism-${{ runner.os }}-${{ hashFiles('Cargo.lock') }}
      - run: cargo build --locked --release --package schism-cli
      - uses: actions/download-artifact@v4
        with:
          pattern: part-*
          merge-multiple: true
      # Exits with 1 for a violation, and with 2 if a shard or a seed is missing.
      - run: >
          target/release/schism sweep merge part-*.jsonl --out all.jsonl --junit junit.xml --markdown summary.md --annotations
      - run: cat summary.md >> "$GITHUB_STEP_SUMMARY"
        if: always()
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: sweep
          path: |
            all.jsonl
            junit.xml
