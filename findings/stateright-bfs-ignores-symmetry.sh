#!/usr/bin/env bash
# stateright 0.31.0: `symmetry()` silently has no effect on `spawn_bfs`, which visits all states. Only `spawn_dfs`
# merges states that differ only in node names. Users choose breadth-first search because it finds the shortest
# counterexample, and may then conclude that symmetry reduction does not help their model.
#
# Fix: search for a failure with `spawn_dfs`, then use `spawn_bfs` without symmetry to find its shortest form.
#
# Expected: both visit the same 35 states. Observed: 35 depth-first and 256 breadth-first, the same as without symmetry.
set -euo pipefail
directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
cd "$directory"
cargo init --quiet --name terms .
echo 'stateright = "=0.31.0"' >> Cargo.toml
cat > src/main.rs <<'RUST'
use stateright::{Checker, Model, Property, Representative};

/// The terms of four nodes, each of which may rise to 3.
#[derive(Clone, Debug, Hash, PartialEq)]
struct Terms([u8; 4]);

impl Representative for Terms {
    fn representative(&self) -> Self {
        let mut terms = self.0;
        terms.sort();
        Terms(terms)
    }
}

struct Elections;

impl Model for Elections {
    type State = Terms;
    type Action = usize;

    fn init_states(&self) -> Vec<Terms> {
        vec![Terms([0; 4])]
    }

    fn actions(&self, state: &Terms, actions: &mut Vec<usize>) {
        actions.extend((0..4).filter(|node| state.0[*node] < 3));
    }

    fn next_state(&self, state: &Terms, node: usize) -> Option<Terms> {
        let mut next = state.clone();
        next.0[node] += 1;
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![Property::always("no term is above 3", |_, state: &Terms| state.0.iter().all(|term| *term <= 3))]
    }
}

fn main() {
    let all = Elections.checker().spawn_bfs().join().unique_state_count();
    let depth = Elections.checker().symmetry().spawn_dfs().join().unique_state_count();
    let breadth = Elections.checker().symmetry().spawn_bfs().join().unique_state_count();
    println!("{all} {depth} {breadth}");
}
RUST
read -r all depth breadth < <(cargo run --quiet 2> /dev/null)
echo "states: $all without symmetry; with it $depth depth-first, $breadth breadth-first"
[ "$all $depth $breadth" = "256 35 256" ]
