//! Whether a node answers the same events alike: what one process of a run was told is told to a fresh one.

use super::answer::Answer;
use super::child::{Child, short};
use super::{Broken, Wrong};
use schism::host::Host;
use schism::trace::HostId;
use schism::trace::digest::{self, Digest};

/// The most bytes of events that are kept. A node that is told more cannot be asked again.
const BYTES: usize = 48 << 20;
/// Of a longer answer only the beginning and the digest are kept.
const ANSWER: usize = 4 << 10;

/// What the first process of one node was told and answered, from its start.
pub(crate) struct Transcript {
    host: HostId,
    node: String,
    said: Vec<(String, Said)>,
    bytes: usize,
    is_over: bool,
    /// It was told too much.
    is_cut: bool,
}

impl Transcript {
    /// An empty one, if this node is the one of its run that is asked again: over all seeds each is.
    pub(crate) fn of(host: &Host) -> Option<Transcript> {
        let nodes = host.nodes().len() as u64;
        let chosen = HostId((host.fabric().seed() % nodes) as u16 + 1);
        let transcript = || {
            let (node, said) = (host.name().to_owned(), Vec::new());
            Transcript { host: chosen, node, said, bytes: 0, is_over: false, is_cut: false }
        };
        (host.id() == chosen).then(transcript)
    }

    /// The node's name.
    pub(crate) fn node(&self) -> &str {
        &self.node
    }

    /// A process of a node starts: if it is not the first of this one, nothing more is written down.
    pub(crate) fn starts(&mut self, host: &Host) {
        self.is_over |= self.host == host.id();
    }

    /// Writes down what a node said, if it is this one.
    pub(crate) fn note(&mut self, host: &Host, event: &str, answer: &Result<Answer, Wrong>) {
        if self.host != host.id() || self.is_over {
            return;
        }
        let Some(said) = in_words(answer) else { return };
        let said = Said::of(said);
        self.bytes += event.len() + said.begins.len();
        self.is_cut = self.bytes > BYTES;
        self.is_over = self.is_cut;
        self.said.push((event.to_owned(), said));
    }

    /// Asks a fresh process, and says in a sentence where it first answers otherwise; `None`: nowhere.
    ///
    /// # Errors
    /// When it gives no answer in time.
    pub(crate) fn differs(&self, words: &[String]) -> Result<Option<String>, Broken> {
        let mut child = Child::start(words, &self.node)?;
        for (number, (event, before)) in self.said.iter().enumerate() {
            let answer = child.ask(event);
            let now = match (in_words(&answer), answer) {
                (Some(now), _) => Said::of(now),
                (None, Err(Wrong::Broken(broken))) => return Err(broken),
                (None, _) => unreachable!("only what is broken has no words"),
            };
            if now != *before {
                let (one, other) = parts(&before.begins, &now.begins);
                return Ok(Some(format!(
                    "{} answers the same events differently: event {} ({}) was answered with {one} and, by another \
                     process, with {other}; look for random numbers of its own, the real clock, threads, and the order of \
                     a hash map",
                    self.node,
                    number + 1,
                    short(event)
                )));
            }
        }
        Ok(self.is_cut.then(|| {
            let (node, most) = (&self.node, BYTES >> 20);
            format!("{node} was told more than {most} MiB, too much to ask it all again: nobody knows whether it repeats itself")
        }))
    }
}

/// An answer, to be compared.
#[derive(PartialEq)]
struct Said {
    begins: String,
    digest: Digest,
}

impl Said {
    fn of(mut text: String) -> Said {
        let digest = digest::of(&text);
        text.truncate(text.floor_char_boundary(ANSWER));
        text.shrink_to_fit();
        Said { begins: text, digest }
    }
}

/// An answer as text, to be compared; `None` if there was none.
fn in_words(answer: &Result<Answer, Wrong>) -> Option<String> {
    match answer {
        Ok(answer) => Some(format!("{answer:?}")),
        Err(Wrong::Failed(why)) => Some(why.clone()),
        Err(Wrong::Broken(_)) => None,
    }
}

/// Where two texts part, with a little of what is before it.
fn parts(one: &str, other: &str) -> (String, String) {
    let same = one.chars().zip(other.chars()).take_while(|(a, b)| a == b).count();
    let from = same.saturating_sub(30);
    let cut = |text: &str| format!("`...{}`", short(&text.chars().skip(from).collect::<String>()));
    (cut(one), cut(other))
}
