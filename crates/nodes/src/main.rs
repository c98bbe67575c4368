//! The `schism-nodes` binary: the `schism` command with support for external programs and the course.

fn main() -> std::process::ExitCode {
    schism_nodes::main()
}
