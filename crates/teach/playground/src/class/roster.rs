//! The students who have joined, and the limits on each phone.

use schism_checks::history::text_escaping::needs_escaping;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::{Duration, Instant};

pub(crate) const MAX_STUDENTS: usize = 1000;
/// A whole lecture hall can be behind one NAT router, but one device must not take every place.
const MAX_JOINS_PER_ADDRESS: usize = MAX_STUDENTS * 3 / 4;
const MAX_NAME_CHARS: usize = 16;
/// The time without requests after which a phone is idle. An open page polls more often.
pub(crate) const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The capacity of each phone's token bucket.
const REQUEST_BURST: f64 = 20.0;
const REQUESTS_PER_SECOND: f64 = 10.0;

/// The number of a student, in the order of joining.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct StudentId(u32);

/// The part of a student that survives a restart.
#[derive(Serialize, Deserialize)]
pub(crate) struct Identity {
    pub id: StudentId,
    /// A name that is unique within the class.
    pub name: String,
    /// The secret that authenticates the phone's requests.
    token: String,
}

/// A student with a phone.
pub(crate) struct Student {
    pub identity: Identity,
    /// A student whom the teacher has removed remains only as the name of earlier votes.
    is_removed: bool,
    /// The time of the last request.
    last_seen: Instant,
    request_allowance: f64,
}

impl Student {
    pub(crate) fn is_idle(&self, now: Instant) -> bool {
        now - self.last_seen > IDLE_TIMEOUT
    }

    /// Refills the token bucket, and takes one request from it.
    fn charge_request(&mut self, now: Instant) -> Result<(), RateLimitError> {
        let refill = (now - self.last_seen).as_secs_f64() * REQUESTS_PER_SECOND;
        let allowance = (self.request_allowance + refill).min(REQUEST_BURST);
        self.last_seen = now;

        if allowance < 1.0 {
            self.request_allowance = 0.0;
            return Err(RateLimitError);
        }
        self.request_allowance = allowance - 1.0;
        Ok(())
    }
}

/// The reason why a phone cannot join.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum JoinError {
    #[error("Enter a name of 1 to {MAX_NAME_CHARS} characters.")]
    InvalidName,
    #[error("Too many students have joined from your address.")]
    AddressFull,
    #[error("The class is full.")]
    ClassFull,
}

/// The error of a phone that has exceeded its rate limit.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("Too many requests. Please wait a moment.")]
pub(crate) struct RateLimitError;

/// The students of a class.
#[derive(Default)]
pub(crate) struct Roster {
    students: BTreeMap<StudentId, Student>,
    /// The students who have not been removed, by token.
    tokens: BTreeMap<String, StudentId>,
    lowercase_names: BTreeSet<String>,
    /// The number of joins since the server started.
    joins_by_address: BTreeMap<IpAddr, usize>,
}

impl Roster {
    /// Returns the number of students who have not been removed.
    pub(crate) fn count(&self) -> usize {
        self.tokens.len()
    }

    /// Returns the students who have not been removed, in the order in which they joined.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Student> {
        self.students.values().filter(|student| !student.is_removed)
    }

    /// Returns a student who has joined and has not been removed.
    pub(crate) fn present(&self, id: StudentId) -> Option<&Student> {
        self.students.get(&id).filter(|student| !student.is_removed)
    }

    /// Returns the name of a student who has joined at some time.
    pub(crate) fn name(&self, id: StudentId) -> &str {
        &self.students[&id].identity.name
    }

    /// Returns the identity with which to [add](Roster::add) a student, and counts it against the limit of `address`.
    ///
    /// # Errors
    /// Returns an error if the name is invalid, or if the class or the address has reached its limit.
    pub(crate) fn issue_identity(&mut self, name: &str, token: &str, address: IpAddr) -> Result<Identity, JoinError> {
        let name = name.split_whitespace().collect::<Vec<_>>().join(" ");
        if !is_valid_name(&name) {
            return Err(JoinError::InvalidName);
        }
        if self.count() >= MAX_STUDENTS {
            return Err(JoinError::ClassFull);
        }

        let joins = self.joins_by_address.entry(address).or_default();
        if *joins >= MAX_JOINS_PER_ADDRESS {
            return Err(JoinError::AddressFull);
        }
        *joins += 1;

        let last_id = self.students.last_key_value().map_or(0, |(id, _)| id.0);
        Ok(Identity {
            id: StudentId(last_id + 1),
            name: unique_name(&name, &self.lowercase_names),
            token: token.to_owned(),
        })
    }

    pub(crate) fn add(&mut self, identity: Identity, now: Instant) {
        self.tokens.insert(identity.token.clone(), identity.id);
        self.lowercase_names.insert(identity.name.to_lowercase());

        let student = Student {
            identity,
            is_removed: false,
            last_seen: now,
            request_allowance: REQUEST_BURST,
        };
        self.students.insert(student.identity.id, student);
    }

    /// Removes a student. The phone must join again to continue.
    pub(super) fn remove(&mut self, id: StudentId) {
        if let Some(student) = self.students.get_mut(&id) {
            student.is_removed = true;
            self.tokens.remove(&student.identity.token);
        }
    }

    /// Returns the student who has `token`, if any, and charges a request to that phone's rate limit.
    pub(super) fn authorize(&mut self, token: &str, now: Instant) -> Result<Option<StudentId>, RateLimitError> {
        let Some(student) = self.tokens.get(token).and_then(|id| self.students.get_mut(id)) else {
            return Ok(None);
        };
        student.charge_request(now)?;
        Ok(Some(student.identity.id))
    }
}

fn is_valid_name(name: &str) -> bool {
    name.chars().count() <= MAX_NAME_CHARS && !name.contains(needs_escaping) && name.contains(char::is_alphabetic)
}

/// Returns the first of `name`, `name 2`, `name 3` and so on that is not in `lowercase_names`, ignoring case.
pub(crate) fn unique_name(name: &str, lowercase_names: &BTreeSet<String>) -> String {
    let mut candidate = name.to_owned();
    let mut number = 1;
    while lowercase_names.contains(&candidate.to_lowercase()) {
        number += 1;
        candidate = format!("{name} {number}");
    }
    candidate
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Adds a student whose token is `name`, from an address that ends in `host`.
    pub(crate) fn join(roster: &mut Roster, name: &str, host: u8, now: Instant) -> Result<StudentId, JoinError> {
        let identity = roster.issue_identity(name, name, [192, 168, 0, host].into())?;
        let id = identity.id;
        roster.add(identity, now);
        Ok(id)
    }

    #[test]
    fn names_are_validated_and_made_unique() {
        let mut roster = Roster::default();
        for name in ["Zoë", "<b>Ana</b>", "张伟", "  zoë "] {
            join(&mut roster, name, 1, Instant::now()).unwrap();
        }
        for name in ["", "  ", "123", "\u{202e}Ana", "An\u{1b}a", "Anastasia Romanowa"] {
            assert_eq!(join(&mut roster, name, 1, Instant::now()), Err(JoinError::InvalidName));
        }

        let names: Vec<_> = roster.iter().map(|student| &student.identity.name).collect();
        assert_eq!(names, ["Zoë", "<b>Ana</b>", "张伟", "zoë 2"]);
    }

    #[test]
    fn one_address_cannot_fill_the_class() {
        let mut roster = Roster::default();
        let now = Instant::now();

        for number in 0..MAX_JOINS_PER_ADDRESS {
            join(&mut roster, &format!("Eve {number}"), 1, now).unwrap();
        }
        assert_eq!(join(&mut roster, "Eve", 1, now), Err(JoinError::AddressFull));

        for number in MAX_JOINS_PER_ADDRESS..MAX_STUDENTS {
            join(&mut roster, &format!("Bob {number}"), 2, now).unwrap();
        }
        assert_eq!(join(&mut roster, "Ana", 3, now), Err(JoinError::ClassFull));
    }

    #[test]
    fn requests_are_rate_limited_per_phone() {
        let mut roster = Roster::default();
        let now = Instant::now();
        let eve = join(&mut roster, "Eve", 1, now).unwrap();
        let bob = join(&mut roster, "Bob", 1, now).unwrap();

        for _ in 0..REQUEST_BURST as usize {
            assert_eq!(roster.authorize("Eve", now), Ok(Some(eve)));
        }
        assert_eq!(roster.authorize("Eve", now), Err(RateLimitError));

        assert_eq!(roster.authorize("Bob", now), Ok(Some(bob)));
        assert_eq!(roster.authorize("Eve", now + Duration::from_secs(1)), Ok(Some(eve)));
        assert_eq!(roster.authorize("0123", now), Ok(None));
    }
}
