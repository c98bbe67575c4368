//! The forms of system names: `bug:NAME`, `nodes:COMMAND`, and `FILE.toml` with any number of `:NAME=VALUE`.
//!
//! A name identifies its system completely, so that workers, recordings and printed commands need nothing else.

use crate::stores::SYSTEM_FILES;

/// The prefix of the name of a system with an injected bug.
pub const BUG_PREFIX: &str = "bug:";

/// Returns `true` if `name` has the prefix of an injected bug.
pub fn is_injected_bug(name: &str) -> bool {
    name.starts_with(BUG_PREFIX)
}

/// Returns `true` if `name` has the prefix that marks an external program. Any command line may follow the prefix.
pub fn is_program(name: &str) -> bool {
    ["nodes:", "nodes/", "maelstrom:", "maelstrom/"]
        .iter()
        .any(|prefix| name.starts_with(prefix))
}

/// Returns `true` if the system called `name` is a system file, which lists the programs to run.
pub fn is_system_file(name: &str) -> bool {
    let (path, _) = split_parameters(name);
    path.ends_with(".toml") && !is_program(name)
}

/// Returns `true` if the system called `name` starts programs. Only the command line may select such a system, because a
/// file may come from someone else.
pub fn starts_programs(name: &str) -> bool {
    let is_embedded_file = SYSTEM_FILES.iter().any(|(embedded, _)| *embedded == name);
    is_program(name) || is_system_file(name) || is_embedded_file
}

/// Splits the name of a system file into its path and its `NAME=VALUE` assignments. A value may contain a colon, unless
/// another `=` follows it.
pub fn split_parameters(name: &str) -> (&str, Vec<&str>) {
    let Some(path_len) = name.find(".toml:").map(|at| at + ".toml".len()) else {
        return (name, Vec::new());
    };
    let path = &name[..path_len];

    // Split from the end: an assignment starts after the last colon that precedes the last `=`.
    let mut rest = &name[path_len + 1..];
    let mut assignments = Vec::new();
    while let Some((before_equals, _)) = rest.rsplit_once('=')
        && let Some((earlier, _)) = before_equals.rsplit_once(':')
    {
        assignments.insert(0, &rest[earlier.len() + 1..]);
        rest = earlier;
    }
    assignments.insert(0, rest);
    (path, assignments)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_follow_the_path() {
        assert_eq!(split_parameters("a/b.toml"), ("a/b.toml", vec![]));
        assert_eq!(
            split_parameters("b.toml:x=1:url=http://n1:80:y="),
            ("b.toml", vec!["x=1", "url=http://n1:80", "y="])
        );
        assert_eq!(
            split_parameters("b.toml:flag=--mode=fast"),
            ("b.toml", vec!["flag=--mode=fast"])
        );

        assert!(is_system_file("b.toml:x=1"));
        assert!(!is_system_file("nodes:python3 a.toml"));
        assert!(!is_system_file("etcd"));
    }
}
