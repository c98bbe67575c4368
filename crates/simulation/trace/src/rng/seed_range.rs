//! Parsing of seeds and seed ranges, shared by command-line options, environment variables and tests.
//!
//! * A seed is a decimal number (`17`, `1_000`), a hexadecimal number (`0x11`) or a 40-digit git SHA. The first 16
//!   digits of a SHA form the seed, which gives a CI pipeline a new, reproducible seed for each commit.
//! * A range is a Rust range (`0..500`, `0..=499`), a count starting at 0 (`500`), or a seed and a count (`SHA+500`).

use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::Range;
use std::str::FromStr;

/// The environment variable that selects a single seed.
pub const SEED_ENV_VAR: &str = "SCHISM_SEED";
/// The environment variable that selects a range or count of seeds.
pub const SEEDS_ENV_VAR: &str = "SCHISM_SEEDS";

/// The number of hexadecimal digits in a git SHA.
const SHA_DIGITS: usize = 40;

/// An error from parsing a seed or a seed range.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SeedError {
    /// The text is neither a number nor a SHA.
    #[error(
        "`{0}` is not a seed: expected a decimal or 0x-prefixed hexadecimal number below 2^64, or a 40-digit git SHA"
    )]
    Seed(String),
    /// The text is neither a range nor a count.
    #[error(
        "`{0}` is not a range of seeds: expected a half-open range (0..500), a count (500), or a seed and a \
         count (17+500)"
    )]
    Range(String),
    /// The range is empty.
    #[error("seed range `{0}` is empty: the end must be greater than the start")]
    Empty(String),
}

/// Parses a seed.
///
/// # Errors
/// Returns [`SeedError::Seed`] if `text` is not a decimal number, a hexadecimal number or a git SHA.
pub fn parse_seed(text: &str) -> Result<u64, SeedError> {
    let invalid = || SeedError::Seed(text.to_string());
    let trimmed = text.trim();

    // Check the length first: a SHA may consist of decimal digits only, but no `u64` has 40 digits.
    if trimmed.len() == SHA_DIGITS && trimmed.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return u64::from_str_radix(&trimmed[..16], 16).map_err(|_| invalid());
    }

    let (digits, radix) = match trimmed.strip_prefix("0x").or_else(|| trimmed.strip_prefix("0X")) {
        Some(digits) => (digits, 16),
        None => (trimmed, 10),
    };
    // Require a leading digit. This rejects a sign, which `from_str_radix` would accept, and a leading underscore.
    if !digits.starts_with(|first: char| first.is_digit(radix)) {
        return Err(invalid());
    }

    u64::from_str_radix(&digits.replace('_', ""), radix).map_err(|_| invalid())
}

/// A non-empty half-open range of seeds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SeedRange {
    start: u64,
    end: u64,
}

impl SeedRange {
    /// Creates the range `start..end`. Returns `None` if it is empty.
    pub fn new(start: u64, end: u64) -> Option<SeedRange> {
        (start < end).then_some(SeedRange { start, end })
    }

    /// Creates the range `0..count`. A count of 0 is treated as 1.
    pub fn with_count(count: u64) -> SeedRange {
        SeedRange {
            start: 0,
            end: count.max(1),
        }
    }

    /// Returns the number of seeds.
    pub fn count(&self) -> u64 {
        self.end - self.start
    }

    /// Iterates over the seeds in ascending order.
    pub fn iter(&self) -> Range<u64> {
        self.start..self.end
    }

    /// Returns the seeds selected by `SCHISM_SEED` or, failing that, `SCHISM_SEEDS`. If neither is set, returns the
    /// first `default` seeds.
    ///
    /// # Errors
    /// Returns an error if a variable cannot be parsed, so that a typo does not silently reduce coverage.
    pub fn from_env(default: u64) -> Result<SeedRange, SeedError> {
        SeedRange::from_env_values(
            std::env::var(SEED_ENV_VAR).ok().as_deref(),
            std::env::var(SEEDS_ENV_VAR).ok().as_deref(),
            default,
        )
    }

    fn from_env_values(
        single_seed: Option<&str>,
        seed_range: Option<&str>,
        default: u64,
    ) -> Result<SeedRange, SeedError> {
        if let Some(text) = single_seed {
            let start = parse_seed(text)?;
            // No half-open range contains `u64::MAX`, so that seed is rejected. It is unlikely to occur in practice.
            return SeedRange::new(start, start.saturating_add(1)).ok_or_else(|| SeedError::Empty(text.to_string()));
        }

        match seed_range {
            Some(text) => text.parse(),
            None => Ok(SeedRange::with_count(default)),
        }
    }
}

/// One of several equal parts of a seed range, used to split a sweep across machines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SeedShard {
    /// The shard number, from 1 to `of`.
    pub index: u64,
    /// The total number of shards.
    pub of: u64,
}

/// An error from parsing a shard.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "`{}` is not a shard: expected INDEX/COUNT with 1 <= INDEX <= COUNT <= {}, such as 3/8",
    .0,
    SeedShard::MAX_COUNT
)]
pub struct ShardError(String);

impl SeedShard {
    /// The maximum number of shards. Merging their logs examines each one.
    pub const MAX_COUNT: u64 = 100_000;

    /// Returns `true` if `index` is between 1 and `of`, and `of` is at most [`SeedShard::MAX_COUNT`].
    pub fn is_valid(self) -> bool {
        (1..=self.of).contains(&self.index) && self.of <= SeedShard::MAX_COUNT
    }

    /// Returns the seeds that belong to this shard, or `None` if there are none because shards outnumber seeds.
    ///
    /// Shards are disjoint and ordered, and differ in size by at most one seed.
    ///
    /// # Panics
    /// May panic if `index` is not between 1 and `of`.
    pub fn select_seeds(self, seeds: SeedRange) -> Option<SeedRange> {
        let boundary = |index: u64| {
            let offset = u128::from(seeds.count()) * u128::from(index) / u128::from(self.of);
            seeds.start + u64::try_from(offset).expect("a shard is no larger than the full range")
        };
        SeedRange::new(boundary(self.index - 1), boundary(self.index))
    }
}

impl FromStr for SeedShard {
    type Err = ShardError;

    fn from_str(text: &str) -> Result<SeedShard, ShardError> {
        let invalid = || ShardError(text.to_string());
        let (index, of) = text.split_once('/').ok_or_else(invalid)?;
        let number = |text: &str| text.trim().parse::<u64>().map_err(|_| invalid());

        let shard = SeedShard {
            index: number(index)?,
            of: number(of)?,
        };
        if shard.is_valid() { Ok(shard) } else { Err(invalid()) }
    }
}

impl fmt::Display for SeedShard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.index, self.of)
    }
}

impl IntoIterator for SeedRange {
    type Item = u64;
    type IntoIter = Range<u64>;

    fn into_iter(self) -> Range<u64> {
        self.iter()
    }
}

impl FromStr for SeedRange {
    type Err = SeedError;

    fn from_str(text: &str) -> Result<SeedRange, SeedError> {
        let range = parse_range(text).ok_or_else(|| SeedError::Range(text.to_string()))?;
        SeedRange::new(range.start, range.end).ok_or_else(|| SeedError::Empty(text.to_string()))
    }
}

/// Parses `START+COUNT`, `START..END`, `START..=LAST` or `COUNT`. The range may be empty. Returns `None` if it is
/// malformed or its end overflows.
fn parse_range(text: &str) -> Option<Range<u64>> {
    let seed = |part: &str| parse_seed(part).ok();

    if let Some((start, count)) = text.split_once('+') {
        let start = seed(start)?;
        let end = start.checked_add(seed(count)?)?;
        return Some(start..end);
    }

    if let Some((start, end)) = text.split_once("..") {
        let start = seed(start)?;
        let end = match end.strip_prefix('=') {
            Some(last) => seed(last)?.checked_add(1)?,
            None => seed(end)?,
        };
        return Some(start..end);
    }

    // Reject a bare SHA. Read as a count, it would request about 10^18 runs, so the user probably meant a
    // single seed.
    if text.trim().len() == SHA_DIGITS {
        return None;
    }

    Some(0..seed(text)?)
}

impl fmt::Display for SeedRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}..{}", self.start, self.end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_is_decimal_hexadecimal_or_a_sha() {
        assert_eq!(parse_seed("17"), Ok(17));
        assert_eq!(parse_seed(" 1_000 "), Ok(1000));
        assert_eq!(parse_seed("0x11"), Ok(17));
        assert_eq!(parse_seed("18446744073709551615"), Ok(u64::MAX));
        assert_eq!(parse_seed("0xffffffffffffffff"), Ok(u64::MAX));
        assert_eq!(parse_seed("00000000000000ff0123456789abcdef01234567"), Ok(255));
        assert_eq!(
            parse_seed("1234567890123456789012345678901234567890"),
            Ok(0x1234_5678_9012_3456)
        );
    }

    #[test]
    fn invalid_seed_is_rejected_and_quoted() {
        for text in [
            "",
            "x",
            "-1",
            "+1",
            "0x",
            "0x_1",
            "1.5",
            "18446744073709551616",
            "deadbeef",
            "é",
        ] {
            assert_eq!(parse_seed(text), Err(SeedError::Seed(text.to_string())), "{text}");
        }

        let forty_multibyte = "é".repeat(20);
        assert!(parse_seed(&forty_multibyte).is_err(), "40 bytes, not 40 digits");
    }

    #[test]
    fn ranges_use_rust_syntax_and_counts_start_at_zero() {
        let seeds = |text: &str| text.parse::<SeedRange>().map(|seeds| seeds.iter());
        assert_eq!(seeds("0..500"), Ok(0..500));
        assert_eq!(seeds("7..=9"), Ok(7..10));
        assert_eq!(seeds("0x10..0x20"), Ok(16..32));
        assert_eq!(seeds("500"), Ok(0..500));
        assert_eq!(seeds("17+500"), Ok(17..517));
        assert_eq!(seeds("00000000000000ff0123456789abcdef01234567+5"), Ok(255..260));
        assert_eq!(
            SeedRange::new(3, 5).unwrap().to_string().parse(),
            Ok(SeedRange::new(3, 5).unwrap())
        );
    }

    #[test]
    fn empty_and_malformed_ranges_are_rejected() {
        for text in ["0", "5..5", "9..3", "5+0"] {
            assert_eq!(
                text.parse::<SeedRange>(),
                Err(SeedError::Empty(text.to_string())),
                "{text}"
            );
        }

        let overflowing = "0xffffffffffffffff+1";
        let bare_sha = "00000000000000ff0123456789abcdef01234567";
        for text in ["..", "1..", "..5", "1..x", "a", "1+", "+1", overflowing, bare_sha] {
            assert_eq!(
                text.parse::<SeedRange>(),
                Err(SeedError::Range(text.to_string())),
                "{text}"
            );
        }
    }

    #[test]
    fn single_seed_takes_precedence_and_typos_are_errors() {
        assert_eq!(
            SeedRange::from_env_values(Some("7"), Some("0..9"), 3).unwrap().iter(),
            7..8
        );
        assert_eq!(SeedRange::from_env_values(None, Some("0..9"), 3).unwrap().iter(), 0..9);
        assert_eq!(SeedRange::from_env_values(None, None, 3).unwrap().iter(), 0..3);
        assert!(SeedRange::from_env_values(Some("seven"), None, 3).is_err());
        assert!(SeedRange::from_env_values(None, Some("many"), 3).is_err());
    }

    #[test]
    fn shards_partition_the_range() {
        for (all_seeds, shard_count) in [("0..10", 3), ("5..12", 7), ("0..18446744073709551615", 8), ("3..5", 4)] {
            let all_seeds: SeedRange = all_seeds.parse().unwrap();
            let parts: Vec<SeedRange> = (1..=shard_count)
                .filter_map(|index| SeedShard { index, of: shard_count }.select_seeds(all_seeds))
                .collect();

            assert_eq!(parts[0].start, all_seeds.start);
            assert_eq!(parts.last().unwrap().end, all_seeds.end);
            assert!(parts.windows(2).all(|pair| pair[0].end == pair[1].start), "{parts:?}");

            let sizes: Vec<u64> = parts.iter().map(SeedRange::count).collect();
            assert!(
                sizes.iter().max().unwrap() - sizes.iter().min().unwrap() <= 1,
                "{sizes:?}"
            );
        }
    }

    #[test]
    fn shard_is_parsed_as_index_and_count() {
        assert_eq!("3/8".parse(), Ok(SeedShard { index: 3, of: 8 }));
        for text in ["0/8", "9/8", "3", "/8", "3/", "a/b", "-1/2"] {
            assert_eq!(text.parse::<SeedShard>(), Err(ShardError(text.to_string())), "{text}");
        }
    }
}
