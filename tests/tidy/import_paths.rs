//! Extracts the paths that a source file refers to and resolves them to modules.

use proc_macro2::{Delimiter, TokenStream, TokenTree};

/// Returns the module path of a source file: `src/harness/mod.rs` is `harness`, and
/// `crates/node-protocol/src/cluster/mod.rs` is `node-protocol/cluster`. The core's modules have no prefix, because the
/// top-level package re-exports them.
pub(crate) fn module_path(file: &str) -> String {
    let path = file
        .trim_start_matches("crates/core/")
        .trim_start_matches("crates/")
        .trim_start_matches("src/")
        .replacen("/src/", "/", 1);
    let path = path.trim_end_matches(".rs");
    path.trim_end_matches("/mod").trim_end_matches("/lib").to_string()
}

/// Returns the module path of the crate that the first path segment refers to. The top-level package is `""`.
fn crate_root(file: &str, first: &str) -> Option<String> {
    match first {
        "crate" if file.starts_with("crates/core/") => Some(String::new()),
        "crate" => Some(file.strip_prefix("crates/").and_then(|rest| rest.split('/').next()).unwrap_or("").into()),
        "schism" | "schism_core" => Some(String::new()),
        _ => first.strip_prefix("schism_").filter(|name| *name != "macros").map(|name| name.replace('_', "-")),
    }
}

/// Returns every path in `code`, with groups expanded (`a::{b, c::d}` is two paths). Items under `#[cfg(test)]` are
/// skipped.
pub(crate) fn referenced_paths(code: &str) -> Vec<Vec<String>> {
    let tokens: TokenStream = code.parse().expect("source files should be valid Rust");
    let mut paths = Vec::new();
    collect(&tokens.into_iter().collect::<Vec<_>>(), &[], &mut paths);
    paths
}

fn is_punct(token: Option<&TokenTree>, wanted: char) -> bool {
    matches!(token, Some(TokenTree::Punct(punct)) if punct.as_char() == wanted)
}

/// Collects the paths in `tokens`. `prefix` is the path before a `use` group.
fn collect(tokens: &[TokenTree], prefix: &[String], paths: &mut Vec<Vec<String>>) {
    let mut at = 0;
    while at < tokens.len() {
        match &tokens[at] {
            TokenTree::Punct(punct) if punct.as_char() == '#' && is_cfg_test(tokens.get(at + 1)) => {
                at += 2;
                while at < tokens.len() && !ends_item(&tokens[at]) {
                    at += 1;
                }
            }
            TokenTree::Group(group) => {
                let inner: Vec<_> = group.stream().into_iter().collect();
                collect(&inner, &[], paths);
            }
            TokenTree::Ident(first) => {
                let mut path = prefix.to_vec();
                path.push(first.to_string());
                while is_punct(tokens.get(at + 1), ':') && is_punct(tokens.get(at + 2), ':') {
                    match tokens.get(at + 3) {
                        Some(TokenTree::Ident(next)) => path.push(next.to_string()),
                        Some(TokenTree::Group(group)) if group.delimiter() == Delimiter::Brace => {
                            let inner: Vec<_> = group.stream().into_iter().collect();
                            collect(&inner, &path, paths);
                        }
                        _ => break,
                    }
                    at += 3;
                }
                paths.push(path);
            }
            _ => {}
        }
        at += 1;
    }
}

fn is_cfg_test(token: Option<&TokenTree>) -> bool {
    matches!(token, Some(TokenTree::Group(group)) if group.stream().to_string().replace(' ', "") == "cfg(test)")
}

fn ends_item(token: &TokenTree) -> bool {
    match token {
        TokenTree::Punct(punct) => punct.as_char() == ';',
        TokenTree::Group(group) => group.delimiter() == Delimiter::Brace,
        _ => false,
    }
}

/// Resolves a path within this repository to a module path such as `fault/model/Target`. Returns `None` for external
/// paths.
pub(crate) fn resolve_internal_path(file: &str, path: &[String]) -> Option<String> {
    let own = module_path(file);
    let root = crate_root(file, &path[0]);
    let mut base: Vec<&str> = own.split('/').collect();
    let mut rest = path;
    match path[0].as_str() {
        // A visibility such as `pub(crate)`, not an import.
        "crate" if path.len() == 1 => return None,
        "self" | "super" => {}
        _ if root.is_some() => base = Vec::from_iter(root.as_deref().filter(|root| !root.is_empty())),
        // A re-export of a child module that has a layer of its own.
        _ if file.ends_with("/mod.rs") && path.len() > 1 => base.push(&path[0]),
        _ => return None,
    }
    while let Some("super") = rest.first().map(String::as_str) {
        base.pop();
        rest = &rest[1..];
    }
    if rest.len() == path.len() {
        rest = &rest[1..];
    }
    base.extend(rest.iter().map(String::as_str));
    Some(base.join("/"))
}
