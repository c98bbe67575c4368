//! References to the types that another crate declares.

use std::marker::PhantomData;
use ts_rs::{Config, TS};

/// Stands for a type of another crate, which does not implement [`TS`] outside the tests of that crate. Mark such a field
/// with `ts(as = "Foreign<_>")`.
///
/// `T` may be inside references, slices, `Vec`, `Option` and a pair. TypeScript reports a name that no crate declares.
pub struct Foreign<T>(PhantomData<T>);

impl<T> TS for Foreign<T> {
    type WithoutGenerics = Self;
    type OptionInnerType = Self;

    fn name(_: &Config) -> String {
        translate(std::any::type_name::<T>())
    }

    fn inline(config: &Config) -> String {
        Self::name(config)
    }
}

/// Translates a Rust type such as `alloc::vec::Vec<schism_trace::HostId>` to TypeScript.
fn translate(rust_type: &str) -> String {
    let rust_type = rust_type.trim_start_matches('&');
    let between = |start: &str, end: &str| rust_type.strip_prefix(start)?.strip_suffix(end);

    if let Some(item) = between("[", "]") {
        return format!("Array<{}>", translate(item));
    }
    if let Some(pair) = between("(", ")") {
        let items: Vec<String> = pair.split(", ").map(translate).collect();
        return format!("[{}]", items.join(", "));
    }

    let generic = rust_type.strip_suffix('>').and_then(|rest| rest.split_once('<'));
    let (path, argument) = generic.unwrap_or((rust_type, ""));
    match path.rsplit_once("::").map_or(path, |(_, name)| name) {
        "Vec" => format!("Array<{}>", translate(argument)),
        "Option" => format!("{} | null", translate(argument)),
        name => name.to_owned(),
    }
}
