# Grading workflow for a course hosted on GitHub. Copy it to .github/workflows/grade.yml in the students' repository,
# which must have nodes.toml at its root. It grades the practice seeds on every push.
#
# Students can change this workflow on any branch, so it gets no salt, and its result is not a grade. Do not store the salt
# in the secrets of their repositories or their organization. Grade the held-out seeds on your own copy of the submissions.
name: grade
on: [push, workflow_dispatch]

permissions:
  contents: read

env:
  # The schism repository and commit that your course uses.
  SCHISM_REPOSITORY: OWNER/schism
  SCHISM_COMMIT: main

jobs:
  grade:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
        with:
          path: submission
      - uses: actions/checkout@v7
        with:
          repository: ${{ env.SCHISM_REPOSITORY }}
          ref: ${{ env.SCHISM_COMMIT }}
          path: schism
      - uses: Swatinem/rust-cache@v2
        with:
          workspaces: schism
          cache-workspace-crates: true
      - name: Build
        working-directory: schism
        run: cargo build --package schism-cli
      - name: Grade
        working-directory: schism
        run: |
          # Allow the user namespaces that the sandbox needs.
          sudo sysctl --ignore kernel.apparmor_restrict_unprivileged_userns=0
          target/debug/schism course grade ../submission --junit ../grade.xml
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: grade
          path: grade.xml
