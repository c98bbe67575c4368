//! The players: students, keyboard players and bots.

use crate::class::roster::{Roster, StudentId, unique_name};
use std::collections::BTreeSet;
use std::time::Instant;

/// The maximum number of players. Matches the playground's client limit, so that a saved round can be opened there.
pub(crate) const MAX_PLAYERS: usize = 100;

/// The index of the western site.
pub const WEST: usize = 0;
/// The index of the eastern site.
pub const EAST: usize = 1;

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
pub struct Player {
    /// An ID that is unique within the game.
    pub id: u32,
    /// A name that is unique among the current players.
    pub(crate) name: String,
    /// The index of the site at which the player buys.
    pub(crate) side: usize,
    /// The source of the player's input.
    pub(crate) input: PlayerInput,
}

/// The source of a player's input.
#[derive(Debug, Clone)]
pub(crate) enum PlayerInput {
    /// A phone in the room.
    Phone(StudentId),
    /// A key on the teacher's keyboard.
    Key(char),
    /// An automated player.
    Bot,
}

/// The players of a game.
#[derive(Default)]
pub struct Players {
    players: Vec<Player>,
    last_id: u32,
}

impl Players {
    /// Returns the players in the order in which they joined.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Player> {
        self.players.iter()
    }

    pub(crate) fn find_student(&self, student: StudentId) -> Option<&Player> {
        self.iter().find(|player| player.student() == Some(student))
    }

    /// Adds students in the order in which they joined. In a full game, an active phone replaces an idle one.
    pub(crate) fn admit(&mut self, roster: &Roster, now: Instant) {
        let playing: BTreeSet<StudentId> = self.iter().filter_map(Player::student).collect();
        let mut idle_players = roster
            .iter()
            .filter(|student| student.is_idle(now) && playing.contains(&student.identity.id));

        for student in roster.iter().filter(|student| !playing.contains(&student.identity.id)) {
            if self.players.len() >= MAX_PLAYERS {
                if student.is_idle(now) {
                    continue;
                }
                let Some(idle) = idle_players.next() else { return };
                self.remove_student(idle.identity.id);
            }

            let input = PlayerInput::Phone(student.identity.id);
            self.add(&student.identity.name, self.smaller_side(), input);
        }
    }

    fn count_on(&self, side: usize) -> usize {
        self.players.iter().filter(|player| player.side == side).count()
    }

    fn smaller_side(&self) -> usize {
        if self.count_on(EAST) < self.count_on(WEST) {
            EAST
        } else {
            WEST
        }
    }

    /// Adds the keyboard players, or removes them if they are present.
    pub fn toggle_keyboard(&mut self) {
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
                self.add(name, self.smaller_side(), PlayerInput::Bot);
            }
        }
    }

    pub(crate) fn remove_student(&mut self, student: StudentId) {
        self.players.retain(|player| player.student() != Some(student));
    }

    pub(crate) fn remove(&mut self, id: u32) {
        self.players.retain(|player| player.id != id);
    }

    /// Adds a player unless the game is full. A name that is taken gets a number.
    fn add(&mut self, name: &str, side: usize, input: PlayerInput) {
        if self.players.len() >= MAX_PLAYERS {
            return;
        }

        let taken = self.iter().map(|player| player.name.to_lowercase()).collect();
        let name = unique_name(name, &taken);

        self.last_id += 1;
        self.players.push(Player {
            id: self.last_id,
            name,
            side,
            input,
        });
    }
}

impl Player {
    pub(crate) fn student(&self) -> Option<StudentId> {
        match self.input {
            PlayerInput::Phone(student) => Some(student),
            PlayerInput::Key(_) | PlayerInput::Bot => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::class::roster::IDLE_TIMEOUT;
    use crate::class::roster::tests::join;

    #[test]
    fn full_game_is_balanced_and_replaces_only_idle_phones() {
        let mut roster = Roster::default();
        let mut players = Players::default();
        let start = Instant::now();
        for number in 0..MAX_PLAYERS {
            join(&mut roster, &format!("Eve {number}"), 1, start).unwrap();
        }
        let latecomer = join(&mut roster, "Ana", 1, start + IDLE_TIMEOUT).unwrap();

        players.admit(&roster, start + IDLE_TIMEOUT);
        assert!(players.find_student(latecomer).is_none());

        players.admit(&roster, start + IDLE_TIMEOUT * 2);
        assert!(players.find_student(latecomer).is_some());
        assert_eq!(players.count_on(WEST), MAX_PLAYERS / 2);
        assert_eq!(players.count_on(EAST), MAX_PLAYERS / 2);
    }
}
