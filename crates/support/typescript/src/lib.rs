//! Generates the TypeScript types of the JSON that our pages exchange with Rust.
//!
//! A type derives [`TS`] only in the unit tests of its crate, so no other build contains ts-rs, and no crate is compiled
//! again with another feature. One test in each crate compares its [`Declarations`] with a file in `generated/`. Together,
//! these files declare the module `#json`.

mod foreign;

pub use foreign::Foreign;

use std::any::TypeId;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use ts_rs::{Config, TS, TypeVisitor};

const LINE_WIDTH: usize = 120;

/// The TypeScript declarations of one crate.
#[derive(Default)]
pub struct Declarations {
    visited: BTreeSet<TypeId>,
    by_name: BTreeMap<String, String>,
}

impl Declarations {
    /// Adds `T`, and the types of the same crate that it contains.
    ///
    /// # Panics
    /// Panics if two different types have the same name.
    #[must_use]
    pub fn with<T: TS + 'static>(mut self) -> Declarations {
        self.visit::<T>();
        self
    }

    /// Adds `Outer`, which has a field of type `Inner` with `#[serde(flatten)]` and `#[ts(skip)]`. ts-rs can flatten only
    /// a type whose fields it knows.
    ///
    /// # Panics
    /// Panics if `Outer` does not derive [`TS`].
    #[must_use]
    pub fn with_flattened<Outer: TS + 'static, Inner: TS + 'static>(mut self) -> Declarations {
        self.visit::<Outer>();
        self.visit::<Inner>();

        let outer = self.by_name.get_mut(&Outer::ident(&config()));
        let outer = outer.expect("the outer type should have a declaration");
        outer.push_str(&format!(" & {}", Inner::name(&config())));
        self
    }

    /// Compares the declarations with `generated/NAME.d.ts`, or writes that file if `SNAPSHOTS=overwrite` is set.
    ///
    /// # Panics
    /// Panics if the file differs.
    #[track_caller]
    pub fn assert_up_to_date(&self, name: &str) {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("generated/{name}.d.ts"));
        snapbox::assert_data_eq!(self.render(), snapbox::Data::read_from(&path, None).raw());
    }

    fn render(&self) -> String {
        let options = textwrap::Options::new(LINE_WIDTH)
            .initial_indent("  ")
            .subsequent_indent("    ")
            .word_splitter(textwrap::WordSplitter::NoHyphenation);

        let mut text =
            "// Generated from Rust by `SNAPSHOTS=overwrite cargo test -p 'schism*' --lib typescript`.\n\n".to_owned();
        text += "declare module \"#json\" {\n";
        for declaration in self.by_name.values() {
            text += &textwrap::fill(&format!("export {declaration};"), &options);
            text += "\n";
        }
        text + "}\n"
    }
}

impl TypeVisitor for Declarations {
    fn visit<T: TS + 'static + ?Sized>(&mut self) {
        if !self.visited.insert(TypeId::of::<T>()) {
            return;
        }

        // Primitive types, containers and foreign types have no declaration.
        if T::output_path().is_some() {
            let name = T::ident(&config());
            let declaration = without_comments(T::decl(&config()).trim_end_matches(';'));
            let earlier = self.by_name.insert(name.clone(), declaration);
            assert!(
                earlier.is_none(),
                "two types are named {name}; give one of them `ts(rename = ...)`"
            );
        }
        T::visit_dependencies(self);
        T::visit_generics(self);
    }
}

fn config() -> Config {
    // `JSON.parse` returns no `bigint`.
    Config::new().with_large_int("number")
}

/// Returns `declaration` on one line. Its comments are left out, so that editing them in Rust fails no test.
fn without_comments(declaration: &str) -> String {
    let code = declaration
        .split("/**")
        .map(|part| part.split_once("*/").map_or(part, |(_, after_comment)| after_comment));
    let words: Vec<&str> = code.flat_map(str::split_whitespace).collect();
    words.join(" ").replace(", }", " }")
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Elsewhere;

    #[derive(TS)]
    #[expect(dead_code, reason = "only its declaration is tested")]
    struct Row {
        /// A comment.
        count: u64,
    }

    #[derive(TS)]
    #[expect(dead_code, reason = "only its declaration is tested")]
    struct Table {
        rows: Vec<Row>,
        #[ts(as = "Foreign<_>")]
        pairs: Option<Vec<(Elsewhere, &'static [Elsewhere])>>,
    }

    #[test]
    fn local_types_are_declared_and_foreign_types_are_named() {
        let declarations = Declarations::default().with_flattened::<Table, Foreign<Elsewhere>>();

        let declared: Vec<&String> = declarations.by_name.values().collect();
        let table = "type Table = { rows: Array<Row>, pairs: Array<[Elsewhere, Array<Elsewhere>]> | null } & Elsewhere";
        assert_eq!(declared, ["type Row = { count: number }", table]);
    }
}
