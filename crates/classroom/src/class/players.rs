//! Who plays: phones, players at the teacher's keyboard, and bots; and what one phone may do.

use rand::random;
use schism::history::visible::acts;
use std::net::IpAddr;
use std::time::{Duration, Instant};

/// How many may play: the playground runs no more clients, and a saved round is to be opened there.
pub(crate) const PLACES: usize = 64;
/// How many phones may come from one address, so that one of them cannot take all places. Where a whole class has one address
/// (behind a router of its own), it fits.
const FROM_ONE_ADDRESS: usize = PLACES / 2;
/// Characters of a name.
const NAME: usize = 16;
/// A phone that was silent for so long gives way when all places are taken.
const GONE: Duration = Duration::from_secs(60);
/// How many requests a phone may send at once, and how many a second in the long run.
const REQUESTS: f64 = 20.0;
const REQUESTS_PER_SECOND: f64 = 10.0;

/// At the teacher's keyboard: the key, a name, and a side.
const KEYBOARD: [(char, &str, usize); 4] = [('a', "Ana", 0), ('s', "Sam", 0), ('k', "Kim", 1), ('l', "Leo", 1)];
/// They play when there are few people.
const BOTS: [&str; 20] = [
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

/// Somebody who plays.
#[derive(Debug, Clone)]
pub(crate) struct Player {
    /// Unique in this class.
    pub id: u32,
    /// Unique among those who play.
    pub name: String,
    /// The site at which they buy, by its number.
    pub side: usize,
    /// By which they buy.
    pub hand: Hand,
}

/// What a player buys with.
#[derive(Debug, Clone)]
pub(crate) enum Hand {
    /// A phone in the room.
    Phone(Phone),
    /// A key of the teacher's keyboard.
    Key(char),
    /// The program.
    Bot,
}

/// What is known of a phone.
#[derive(Debug, Clone)]
pub(crate) struct Phone {
    /// It shows this with every request, and nobody else knows it.
    token: String,
    address: IpAddr,
    /// When it sent its last request, and how many it may send at once then.
    seen: Instant,
    left: f64,
}

/// Why a phone's request is not answered.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Refused {
    /// No player has this token.
    Unknown,
    /// It asks too often.
    TooOften,
}

/// All who play.
#[derive(Default)]
pub(crate) struct Players {
    players: Vec<Player>,
    last_id: u32,
}

impl Players {
    /// All of them, in the order in which they came.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Player> {
        self.players.iter()
    }

    /// A phone joins, at the side where fewer are. Returns its token.
    ///
    /// # Errors
    /// In a sentence for whoever holds the phone.
    pub(crate) fn join(&mut self, name: &str, address: IpAddr, now: Instant) -> Result<String, String> {
        let name: String = name.split_whitespace().collect::<Vec<_>>().join(" ");
        if name.chars().count() > NAME || name.contains(acts) || !name.contains(char::is_alphabetic) {
            return Err(format!("A name has 1 to {NAME} letters."));
        }
        // The teacher's own machine may try it with many windows.
        let is_own = address.is_loopback();
        let phones = self.players.iter().filter_map(Player::phone);
        if !is_own && phones.filter(|phone| phone.address == address).count() >= FROM_ONE_ADDRESS {
            return Err("Too many have joined from your address.".into());
        }
        if self.players.len() >= PLACES {
            let is_gone = |player: &Player| player.phone().is_some_and(|phone| now - phone.seen > GONE);
            let gone = self.players.iter().position(is_gone).ok_or("All places are taken.")?;
            self.players.remove(gone);
        }
        let token = format!("{:016x}{:016x}", random::<u64>(), random::<u64>());
        let phone = Phone { token: token.clone(), address, seen: now, left: REQUESTS };
        let on = |side| self.players.iter().filter(|player| player.side == side).count();
        let side = match on(0).cmp(&on(1)) {
            std::cmp::Ordering::Less => 0,
            std::cmp::Ordering::Equal => usize::from(random::<bool>()),
            std::cmp::Ordering::Greater => 1,
        };
        self.add(&name, side, Hand::Phone(phone));
        Ok(token)
    }

    /// The player with this token, who sends a request now.
    ///
    /// # Errors
    /// If nobody has it, or it comes too often.
    pub(crate) fn asks(&mut self, token: &str, now: Instant) -> Result<u32, Refused> {
        for player in &mut self.players {
            if let Hand::Phone(phone) = &mut player.hand
                && phone.token == token
            {
                let earned = (now - phone.seen).as_secs_f64() * REQUESTS_PER_SECOND;
                phone.left = (phone.left + earned).min(REQUESTS) - 1.0;
                phone.seen = now;
                if phone.left < 0.0 {
                    phone.left = 0.0;
                    return Err(Refused::TooOften);
                }
                return Ok(player.id);
            }
        }
        Err(Refused::Unknown)
    }

    /// The players of the keyboard come, or go.
    pub(crate) fn toggle_keyboard(&mut self) {
        let before = self.players.len();
        self.players.retain(|player| !matches!(player.hand, Hand::Key(_)));
        if self.players.len() == before {
            for (key, name, side) in KEYBOARD {
                self.add(name, side, Hand::Key(key));
            }
        }
    }

    /// Bots come until there are twenty players, or all of them go.
    pub(crate) fn toggle_bots(&mut self) {
        let before = self.players.len();
        self.players.retain(|player| !matches!(player.hand, Hand::Bot));
        if self.players.len() == before {
            for name in BOTS.iter().skip(before) {
                let west = self.players.iter().filter(|player| player.side == 1).count();
                self.add(name, usize::from(west * 2 < self.players.len()), Hand::Bot);
            }
        }
    }

    /// Sends somebody out. Their phone has to join again.
    pub(crate) fn remove(&mut self, id: u32) {
        self.players.retain(|player| player.id != id);
    }

    fn add(&mut self, name: &str, side: usize, hand: Hand) {
        if self.players.len() >= PLACES {
            return;
        }
        let is_free = |name: &str| !self.players.iter().any(|player| player.name.to_lowercase() == name.to_lowercase());
        let numbered = (2..).map(|number| format!("{name} {number}"));
        let mut names = std::iter::once(name.to_owned()).chain(numbered);
        let name = names.find(|name| is_free(name)).expect("some number is free");
        self.last_id += 1;
        self.players.push(Player { id: self.last_id, name, side, hand });
    }
}

impl Player {
    fn phone(&self) -> Option<&Phone> {
        match &self.hand {
            Hand::Phone(phone) => Some(phone),
            Hand::Key(_) | Hand::Bot => None,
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
    fn the_sides_stay_balanced_and_names_are_told_apart() {
        let mut players = Players::default();
        let now = Instant::now();
        for last in 0..10 {
            players.join("  ana ", address(last), now).unwrap();
        }
        assert_eq!(players.iter().filter(|player| player.side == 0).count(), 5);
        let names: std::collections::BTreeSet<&str> = players.iter().map(|player| player.name.as_str()).collect();
        assert_eq!(names.len(), 10);
        assert!(names.contains("ana") && names.contains("ana 10"));
    }

    #[test]
    fn a_name_is_a_name() {
        let join = |name: &str| Players::default().join(name, address(1), Instant::now()).is_ok();
        assert!(join("Zoë") && join("<b>Ana</b>") && join("张伟"), "text is shown as text");
        assert!(!join("") && !join("  ") && !join("123") && !join("\u{202e}Ana") && !join("An\u{1b}a"));
        assert!(!join("Anastasia Romanowa"), "too long");
    }

    #[test]
    fn one_phone_cannot_take_all_places() {
        let mut players = Players::default();
        let now = Instant::now();
        let joined = (0..100).filter(|_| players.join("Eve", address(1), now).is_ok()).count();
        assert!((30..=PLACES / 2).contains(&joined), "a class fits, and another one beside it");
        let others = (0..PLACES - joined).filter(|last| players.join("Bob", address(2 + *last as u8), now).is_ok());
        assert_eq!(others.count(), PLACES - joined);
        assert_eq!(players.join("Ana", address(200), now), Err("All places are taken.".into()));
        // Those that are gone give way.
        let later = now + GONE + Duration::from_secs(1);
        assert!(players.join("Ana", address(200), later).is_ok());
        assert_eq!(players.iter().count(), PLACES);
    }

    #[test]
    fn a_phone_that_asks_too_often_has_to_wait() {
        let mut players = Players::default();
        let now = Instant::now();
        let [eve, bob] = ["Eve", "Bob"].map(|name| players.join(name, address(1), now).unwrap());
        let answered = (0..100).filter(|_| players.asks(&eve, now).is_ok()).count();
        assert_eq!(answered, REQUESTS as usize);
        assert_eq!(players.asks(&eve, now), Err(Refused::TooOften));
        assert_eq!(players.asks(&bob, now), Ok(2), "it is one phone's limit");
        assert_eq!(players.asks(&eve, now + Duration::from_secs(1)), Ok(1));
        assert_eq!(players.asks("0123", now), Err(Refused::Unknown));
    }
}
