# Grading workflow for a course hosted on GitHub. Copy it to .github/workflows/grade.yml in the students' repository,
# which must have nodes.toml at its root. Practice seeds are graded on every push. Held-out seeds are graded too if the
# organization defines the secret SCHISM_COURSE_SALT, which pull requests from forks do not receive.
#
# The salt stays secret only as long as students cannot change this workflow. Protect the branch, or grade the held-out
# seeds in your own repository.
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
      - uses: actions/checkout@v4
        with:
          path: submission
      - uses: actions/checkout@v4
        with:
          repository: ${{ env.SCHISM_REPOSITORY }}
          ref: ${{ env.SCHISM_COMMIT }}
          path: schism
      - uses: actions/cache@v4
        with:
          path: schism/target
          key: schism-${{ env.SCHISM_COMMIT }}-${{ hashFiles('schism/Cargo.lock') }}
      - name: Build
        working-directory: schism
        run: cargo build --package schism-cli
      - name: Grade
        working-directory: schism
        env:
          SCHISM_COURSE_SALT: ${{ secrets.SCHISM_COURSE_SALT }}
        run: |
          # Allow the user namespaces that the sandbox needs.
          sudo sysctl --ignore kernel.apparmor_restrict_unprivileged_userns=0
          # Without the secret the variable is empty, which is not a valid salt.
          [ -n "$SCHISM_COURSE_SALT" ] || unset SCHISM_COURSE_SALT
          target/debug/schism course grade ../submission --junit ../grade.xml
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: grade
          path: grade.xml
