# Copy this file to .github/workflows/sweep.yml. Every night, it replays the recorded regressions and then sweeps new
# seeds of a system file on eight machines for up to an hour.
name: sweep
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

env:
  # The directory with the system file and its programs.
  SYSTEM_DIR: examples/python-kv

jobs:
  # The shards, `merge` and later replays all use this one executable.
  build:
    # Not ubuntu-latest, because a replay needs the same interpreter and libraries.
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v7
      - uses: actions/cache@v6
        with:
          path: |
            ~/.cargo/registry
            target
          key: schism-${{ runner.os }}-${{ hashFiles('Cargo.lock') }}
      - run: cargo build --locked --release --package schism-cli
      - uses: actions/upload-artifact@v7
        with:
          name: schism
          path: target/release/schism

  sweep:
    needs: build
    runs-on: ubuntu-24.04
    strategy:
      # Keep the other shards running, since they have different seeds.
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4, 5, 6, 7, 8]
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          name: schism
      - name: Allow user namespaces, and check that unmodified programs can run
        id: doctor
        run: |
          sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
          chmod +x schism
          ./schism doctor
          dpkg-query --show > packages-${{ matrix.shard }}.txt
      # Replay the minimized runs of earlier bugs. For recordings of a system file or a program, add `--system`.
      - run: ./schism replay sims/regressions
        if: matrix.shard == 1
      # Each workflow run has its own block of a million seeds. Choose a count that the shards finish in time: `merge` fails
      # if any seed is missing.
      # For a search that is limited only by time, use `fuzz --first-seed ${{ github.run_number }}000000` in place of
      # `sweep`, its scenario and its seeds.
      - name: sweep
        if: ${{ !cancelled() && steps.doctor.outcome == 'success' }}
        run: >
          ./schism sweep service --system "$SYSTEM_DIR/system.toml" --seeds ${{ github.run_number }}000000+800
          --shard ${{ matrix.shard }}/8 --time-limit 1h --max-failures 20 --out part-${{ matrix.shard }}.jsonl --annotations
      # A sweep records no traces. With one, a replay on another machine shows the first event that differs.
      - name: Write the traces of the recordings
        if: ${{ !cancelled() }}
        run: |
          shopt -s nullglob
          for recording in target/schism/*.toml; do
            ./schism replay "$recording" --system "$SYSTEM_DIR/system.toml" --out new.toml || [ $? = 1 ]
            mv new.trace "${recording%.toml}.trace"
          done
      # The log, the versions of the runner's packages, the recordings with their traces, and the system that they ran.
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: part-${{ matrix.shard }}
          path: |
            part-${{ matrix.shard }}.jsonl
            packages-${{ matrix.shard }}.txt
            target/schism/
            ${{ env.SYSTEM_DIR }}/

  merge:
    needs: [build, sweep]
    if: ${{ always() && needs.build.result == 'success' }}
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: schism
      - uses: actions/download-artifact@v8
        with:
          pattern: part-*
          merge-multiple: true
      - run: chmod +x schism
      # Exits with 1 for a violation, and with 2 if a shard or a seed is missing.
      - run: ./schism sweep merge part-*.jsonl --out all.jsonl --junit junit.xml --markdown summary.md --annotations
      - run: cat summary.md >> "$GITHUB_STEP_SUMMARY"
        if: always()
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: sweep
          path: |
            all.jsonl
            junit.xml
