//! Checks that serde preserves the entries of an application that does not override [`Application::round_trip`]. Entries
//! have all of the application's types that messages have: commands, node IDs and nodes.

use crate::application::Application;
use crate::checker::Difference;
use openraft::type_config::alias::EntryOf;
use schism_openraft_node::debug_hash::debug_hash;
use schism_trace::postcard_encoding;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt::Debug;
use std::marker::PhantomData;

/// A function that describes what serialization does to an entry of the application `A`, unless it preserves it.
pub(crate) type EntryCheck<A> = fn(&EntryOf<<A as Application>::Config>) -> Result<(), String>;

/// Finds out whether the entries of a known application implement serde's traits: if its bounds hold, an inherent method
/// takes precedence over that of a trait.
pub struct SerdeProbe<A>(PhantomData<A>);

impl<A> SerdeProbe<A> {
    /// Creates the probe of the application that a function returns.
    pub fn new(_factory: fn() -> A) -> SerdeProbe<A> {
        SerdeProbe(PhantomData)
    }
}

impl<A: Application> SerdeProbe<A>
where
    EntryOf<A::Config>: Serialize + DeserializeOwned,
{
    /// Returns the check of an entry.
    pub fn entry_check(&self) -> Option<EntryCheck<A>> {
        Some(check)
    }
}

/// The other case of [`SerdeProbe`].
pub trait WithoutSerde<A: Application> {
    /// Returns `None`.
    fn entry_check(&self) -> Option<EntryCheck<A>> {
        None
    }
}

impl<A: Application> WithoutSerde<A> for SerdeProbe<A> {}

/// Checks that some format preserves `value`. The application's own is unknown, and each has its limits: JSON has only
/// simple keys, MessagePack no `Some(None)`, and postcard no untagged enums.
fn check<T: Serialize + DeserializeOwned + Debug>(value: &T) -> Result<(), String> {
    let formats: [fn(&T) -> Option<T>; 3] = [
        |value| serde_json::from_slice(&serde_json::to_vec(value).ok()?).ok(),
        |value| rmp_serde::from_slice(&rmp_serde::to_vec_named(value).ok()?).ok(),
        |value| postcard_encoding::decode(&postcard_encoding::try_encode(value)?),
    ];

    let mut changed_copy = None;
    for round_trip in formats {
        let Some(copy) = round_trip(value) else { continue };
        if debug_hash(&copy) == debug_hash(value) {
            return Ok(());
        }
        changed_copy.get_or_insert(copy);
    }

    Err(match changed_copy {
        Some(copy) => Difference::new(&copy, value).to_string(),
        None => format!("entry: {:.300}", format!("{value:?}")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::Deserialize;
    use std::collections::BTreeMap;

    #[derive(Debug, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Untagged {
        Number(u8),
    }

    #[derive(Debug, Serialize, Deserialize)]
    struct Transfer {
        #[serde(skip)]
        amount: u64,
    }

    #[test]
    fn value_that_only_one_format_preserves_passes() {
        assert_eq!(check(&BTreeMap::from([((1, 2), Untagged::Number(3))])), Ok(()));
        assert_eq!(check(&Some(None::<u8>)), Ok(()));
    }

    #[test]
    fn skipped_field_is_shown() {
        let transfer = Transfer { amount: 5 };
        let difference = check(&transfer).unwrap_err();
        assert!(difference.contains(&format!("expected: Transfer {{ amount: {} }}", transfer.amount)));
    }
}
