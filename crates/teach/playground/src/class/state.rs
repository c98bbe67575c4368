//! The state of a class. Everything but the game is the result of the records in its [journal](super::journal).

use super::rejection::Rejection;
use super::roster::{Identity, Roster, StudentId};
use crate::game::GameState;
use crate::voting::{Questions, Step, Vote, Voting};
use serde::{Deserialize, Serialize};
use std::time::{Duration, Instant};

/// The page that the teacher projects, which the phones follow.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Activity {
    Slides,
    Game,
}

/// The ports of the two servers. 0 stands for any free port.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Ports {
    pub teacher: u16,
    pub phones: u16,
}

/// A change that survives a restart.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Record {
    /// The server has started.
    Listen(Ports),
    /// The slides have been simulated. With this record, a restarted server accepts votes at once.
    Questions(Questions),
    Join(Identity),
    Remove(StudentId),
    /// The teacher shows a step of the slides or, before the first, the invitation.
    ShowSlides(Option<Step>),
    ShowGame,
    Vote(Vote),
}

/// The students, their votes and their game.
pub(crate) struct ClassState {
    pub ports: Ports,
    pub activity: Activity,
    pub roster: Roster,
    pub voting: Voting,
    pub game: GameState,
}

impl ClassState {
    pub(super) fn new(sale_length: Duration) -> ClassState {
        ClassState {
            ports: Ports::default(),
            activity: Activity::Slides,
            roster: Roster::default(),
            voting: Voting::default(),
            game: GameState::new(sale_length),
        }
    }

    /// Checks that `record` agrees with the earlier records.
    pub(super) fn check(&self, record: &Record) -> Result<(), Rejection> {
        match record {
            Record::Vote(vote) if self.roster.present(vote.student).is_none() => Err(Rejection::NotJoined),
            Record::Vote(vote) if !self.voting.has_choice(vote) => Err(Rejection::UnknownChoice),
            Record::Questions(questions) if !self.voting.can_use(questions) => Err(Rejection::QuestionsChanged),
            _ => Ok(()),
        }
    }

    /// Applies a record that has passed [`ClassState::check`].
    pub(super) fn apply(&mut self, record: Record) {
        match record {
            Record::Listen(ports) => self.ports = ports,
            Record::Questions(questions) => self.voting.set_questions(questions),
            Record::Join(identity) => {
                self.roster.add(identity, Instant::now());
                self.admit_players();
            }
            Record::Remove(student) => {
                self.roster.remove(student);
                self.game.players.remove_student(student);
                self.admit_players();
            }
            Record::ShowSlides(step) => {
                self.activity = Activity::Slides;
                self.voting.show(step, &self.roster);
            }
            Record::ShowGame => self.activity = Activity::Game,
            Record::Vote(vote) => self.voting.count(&vote),
        }
    }

    /// Gives the free places of the game to students.
    pub(crate) fn admit_players(&mut self) {
        self.game.players.admit(&self.roster, Instant::now());
    }
}
