//! The players (phones, keyboard players and bots) and the limits on each phone.

use rand::random;
use schism_core::history::text_escaping::needs_escaping;
use std::net::IpAddr;
use std::time::{Duration, Instant};

/// The maximum number of players. Matches the playground's client limit, so that a saved round can be opened there.
pub(crate) const MAX_PLAYERS: usize = 100;
/// The maximum number of phones per IP address. The limit stops one device from taking every slot, while leaving room
/// for many phones behind one NAT router.
const MAX_PLAYERS_PER_ADDRESS: usize = MAX_PLAYERS / 2;
const MAX_NAME_CHARS: usize = 16;
/// The idle time after which a phone can be evicted from a full class.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The capacity of each phone's token bucket.
const REQUEST_BURST: f64 = 20.0;
const REQUESTS_PER_SECOND: f64 = 10.0;

/// The indexes of the two sites.
pub(crate) const WEST: usize = 0;
pub(crate) const EAST: usize = 1;

/// The key, name and side of each player at the teacher's keyboard. The west is on the left, as on the screen.
const KEYBOARD_PLAYERS: [(char, &str, usize); 4] = [
    ('a', "Ana", WEST),
    ('s', "Sam", WEST),
    ('k', "Kim", EAST),
    ('l', "Leo", EAST),
];
/// The names of the bots that fill up a small class.
const BOT_NAMES: [&str; 20] = [
    "Ada",
    "Alan",
    "Barbara",
    "Butler",
    "Donald",
    "Edsger",
    "Fran",
    "Grace",
    "Jim",
    "John",
    "Katherine",
    "Ken",
    "Leslie",
    "Lynn",
    "Margaret",
    "Nancy",
    "Niklaus",
    "Radia",
    "Shafi",
    "Tony",
];

/// A participant in the game.
#[derive(Debug, Clone)]
pub(crate) struct Player {
    /// An ID that is unique within the game.
    pub id: u32,
    /// A name that is unique among the current players.
    pub name: String,
    /// The index of the site at which the player buys.
    pub side: usize,
    /// The source of the player's input.
    pub input: PlayerInput,
}

/// The source of a player's input.
#[derive(Debug, Clone)]
pub(crate) enum PlayerInput {
    /// A phone in the room.
    Phone(PhoneSession),
    /// A key on the teacher's keyboard.
    Key(char),
    /// An automated player.
    Bot,
}

/// The session of a phone.
#[derive(Debug, Clone)]
pub(crate) struct PhoneSession {
    /// The secret that authenticates the phone's requests.
    token: String,
    address: IpAddr,
    /// The time of the last request.
    last_seen: Instant,
    request_allowance: f64,
}

impl PhoneSession {
    /// Refills the token bucket, and takes one request from it.
    fn charge_request(&mut self, now: Instant) -> Result<(), AuthError> {
        let refill = (now - self.last_seen).as_secs_f64() * REQUESTS_PER_SECOND;
        let allowance = (self.request_allowance + refill).min(REQUEST_BURST);
        self.last_seen = now;

        if allowance < 1.0 {
            self.request_allowance = 0.0;
            return Err(AuthError::RateLimited);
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
    #[error("Too many players have joined from your address.")]
    AddressFull,
    #[error("The class is full.")]
    ClassFull,
}

/// The reason why a phone's request is rejected.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum AuthError {
    /// No player has this token.
    UnknownToken,
    /// The phone has exceeded its rate limit.
    RateLimited,
}

/// The players of a game.
#[derive(Default)]
pub(crate) struct Players {
    players: Vec<Player>,
    last_id: u32,
}

fn is_valid_name(name: &str) -> bool {
    name.chars().count() <= MAX_NAME_CHARS && !name.contains(needs_escaping) && name.contains(char::is_alphabetic)
}

impl Players {
    /// Returns the players in the order in which they joined.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Player> {
        self.players.iter()
    }

    /// Adds a phone to the side with fewer players and returns its token.
    ///
    /// # Errors
    /// Returns an error if the name is invalid, or if the class or the address has reached its limit.
    pub(crate) fn join(&mut self, name: &str, address: IpAddr, now: Instant) -> Result<String, JoinError> {
        let name: String = name.split_whitespace().collect::<Vec<_>>().join(" ");
        if !is_valid_name(&name) {
            return Err(JoinError::InvalidName);
        }

        // Exempt the teacher's machine, which may test the game with many windows.
        let is_local = address.is_loopback();
        let phones = self.players.iter().filter_map(Player::phone);
        if !is_local && phones.filter(|phone| phone.address == address).count() >= MAX_PLAYERS_PER_ADDRESS {
            return Err(JoinError::AddressFull);
        }

        // In a full class, the new phone replaces an idle one.
        if self.players.len() >= MAX_PLAYERS {
            let is_idle = |player: &Player| player.phone().is_some_and(|phone| now - phone.last_seen > IDLE_TIMEOUT);
            let idle = self.players.iter().position(is_idle).ok_or(JoinError::ClassFull)?;
            self.players.remove(idle);
        }

        let token = format!("{:016x}{:016x}", random::<u64>(), random::<u64>());
        let phone = PhoneSession {
            token: token.clone(),
            address,
            last_seen: now,
            request_allowance: REQUEST_BURST,
        };
        let side = self.smaller_side();
        self.add(&name, side, PlayerInput::Phone(phone));
        Ok(token)
    }

    fn count_on(&self, side: usize) -> usize {
        self.players.iter().filter(|player| player.side == side).count()
    }

    /// Returns the side with fewer players, or a random one if they have the same number.
    fn smaller_side(&self) -> usize {
        match self.count_on(EAST).cmp(&self.count_on(WEST)) {
            std::cmp::Ordering::Less => EAST,
            std::cmp::Ordering::Greater => WEST,
            std::cmp::Ordering::Equal => {
                if random::<bool>() {
                    WEST
                } else {
                    EAST
                }
            }
        }
    }

    /// Authenticates a request, charges it to the phone's rate limit, and returns the player ID.
    ///
    /// # Errors
    /// Returns an error if the token is unknown or the rate limit is exceeded.
    pub(crate) fn authorize(&mut self, token: &str, now: Instant) -> Result<u32, AuthError> {
        for player in &mut self.players {
            if let PlayerInput::Phone(phone) = &mut player.input
                && phone.token == token
            {
                phone.charge_request(now)?;
                return Ok(player.id);
            }
        }
        Err(AuthError::UnknownToken)
    }

    /// Adds the keyboard players, or removes them if they are present.
    pub(crate) fn toggle_keyboard(&mut self) {
        let before = self.players.len();
        self.players
            .retain(|player| !matches!(player.input, PlayerInput::Key(_)));
        if self.players.len() == before {
            for (key, name, side) in KEYBOARD_PLAYERS {
                self.add(name, side, PlayerInput::Key(key));
            }
        }
    }

    /// Adds bots until there are twenty players, or removes all bots if there are any.
    pub(crate) fn toggle_bots(&mut self) {
        let before = self.players.len();
        self.players.retain(|player| !matches!(player.input, PlayerInput::Bot));
        if self.players.len() == before {
            for name in BOT_NAMES.iter().skip(before) {
                let side = if self.count_on(WEST) < self.count_on(EAST) {
                    WEST
                } else {
                    EAST
                };
                self.add(name, side, PlayerInput::Bot);
            }
        }
    }

    /// Removes a player. The phone must join again to continue.
    pub(crate) fn remove(&mut self, id: u32) {
        self.players.retain(|player| player.id != id);
    }

    /// Adds a player unless the class is full. A name that is taken gets a number.
    fn add(&mut self, name: &str, side: usize, input: PlayerInput) {
        if self.players.len() >= MAX_PLAYERS {
            return;
        }

        let name = self.unique_name(name);
        self.last_id += 1;
        self.players.push(Player {
            id: self.last_id,
            name,
            side,
            input,
        });
    }

    /// Returns the first of `name`, `name 2`, `name 3` and so on that no player has, ignoring case.
    fn unique_name(&self, name: &str) -> String {
        let is_taken = |candidate: &str| {
            self.players
                .iter()
                .any(|player| player.name.to_lowercase() == candidate.to_lowercase())
        };

        let mut candidate = name.to_owned();
        let mut number = 1;
        while is_taken(&candidate) {
            number += 1;
            candidate = format!("{name} {number}");
        }
        candidate
    }
}

impl Player {
    fn phone(&self) -> Option<&PhoneSession> {
        match &self.input {
            PlayerInput::Phone(phone) => Some(phone),
            PlayerInput::Key(_) | PlayerInput::Bot => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(last: u8) -> IpAddr {
        [192, 168, 0, last].into()
    }

    #[test]
    fn sides_stay_balanced_and_names_are_unique() {
        let mut players = Players::default();
        let now = Instant::now();
        for last in 0..10 {
            players.join("  ana ", address(last), now).unwrap();
        }

        assert_eq!(players.count_on(EAST), 5);
        let names: std::collections::BTreeSet<&str> = players.iter().map(|player| player.name.as_str()).collect();
        assert_eq!(names.len(), 10);
        assert!(names.contains("ana"));
        assert!(names.contains("ana 10"));
    }

    #[test]
    fn names_are_validated() {
        let join = |name: &str| Players::default().join(name, address(1), Instant::now()).is_ok();
        for name in ["Zoë", "<b>Ana</b>", "张伟"] {
            assert!(join(name), "any printable name is accepted: {name}");
        }
        for name in ["", "  ", "123", "\u{202e}Ana", "An\u{1b}a"] {
            assert!(!join(name), "{name:?}");
        }
        assert!(!join("Anastasia Romanowa"), "too long");
    }

    #[test]
    fn one_address_cannot_fill_the_class() {
        let mut players = Players::default();
        let now = Instant::now();

        let mut joined = 0;
        for _ in 0..100 {
            let result = players.join("Eve", address(1), now);
            if result.is_ok() {
                joined += 1;
            }
        }
        assert!(
            (30..=MAX_PLAYERS / 2).contains(&joined),
            "one address can hold a class but at most half of all slots"
        );

        // Fill the remaining slots, each from a new address.
        for slot in 0..MAX_PLAYERS - joined {
            players.join("Bob", address(2 + slot as u8), now).unwrap();
        }
        let error = players.join("Ana", address(200), now).unwrap_err();
        assert_eq!(error.to_string(), "The class is full.");

        // Idle phones are evicted.
        let later = now + IDLE_TIMEOUT + Duration::from_secs(1);
        assert!(players.join("Ana", address(200), later).is_ok());
        assert_eq!(players.iter().count(), MAX_PLAYERS);
    }

    #[test]
    fn requests_are_rate_limited_per_phone() {
        let mut players = Players::default();
        let now = Instant::now();
        let eve = players.join("Eve", address(1), now).unwrap();
        let bob = players.join("Bob", address(1), now).unwrap();

        for _ in 0..REQUEST_BURST as usize {
            assert_eq!(players.authorize(&eve, now), Ok(1));
        }
        for _ in 0..100 {
            assert_eq!(players.authorize(&eve, now), Err(AuthError::RateLimited));
        }

        assert_eq!(players.authorize(&bob, now), Ok(2), "other phones are unaffected");
        assert_eq!(players.authorize(&eve, now + Duration::from_secs(1)), Ok(1));
        assert_eq!(players.authorize("0123", now), Err(AuthError::UnknownToken));
    }
}
