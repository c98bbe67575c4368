//! tcp-states: every way in which a connection fails, as its states and as what the program is told.
//!
//! A machine that answers tells at once: a refusal or a reset takes one round trip. One that does not answer cannot tell
//! anything, so the kernel sends again after a time-out that doubles, and r + 1 tries without an answer take
//! (2^(r+1) - 1) RTO. And where nothing is sent, nothing is found out: an idle connection is told of a dead machine only if
//! it is probed.

use super::claim::Tolerance::{Share, Within};
use super::claim::{Measurement, Predictions};
use super::evidence::{Table, percent, seconds};
use super::kit;
use super::life::{self, Leg};
use super::model::{Arrival, Bound, Figure, Model, Observed, Setup};
use super::tcp_log::{Logs, exchange, timeline};
use super::world::{dead, lasting, load_stream, named, sleep_until, within};
use crate::tcp::record::{Entry, Event, Failure};
use crate::tcp::{RTO, Settings, State, Stream, Tcp};
use rand::RngExt;
use schism::fault::kinds::PowerLoss;
use schism::fault::model::{Fault, Target};
use schism::host::Host;
use schism::run::RunError;
use schism::run::life::Part;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

const BARE: &str = "kernel-only";
const PROBED: &str = "keep-alive";
const LIMITED: &str = "deadline";

const REFUSED: &str = "told `refused` after";
const RESET: &str = "told `reset` after";
const LOST: &str = "connected, a SYN lost, after";
const SYN: &str = "SYNs unanswered: told after";
const SYNS: &str = "SYNs sent for it";
const REQUEST: &str = "request unanswered: told after";
const SHORT: &str = "asked in short cut: told after";
const BACK: &str = "idle, power lost: told after";
const CUT: &str = "idle, cut off: told after";
const HELD: &str = "dead idle connections held";
const THROUGH: &str = "kept through the cut, idle";
const KEPT: &str = "healthy idle connections kept";
const SEGMENTS: &str = "packets of a whole exchange";
const REMEMBERED: &str = "in TIME-WAIT for";

/// When the idle connections are opened, in seconds.
const OPENED_S: f64 = 0.5;
/// When a connection is refused, one reset, and one used in order.
const QUIET_S: f64 = 1.0;
/// When the machine behind the line is cut off for a moment, and for how long.
const BRIEF_S: f64 = 2.0;
const BRIEF_FOR_S: f64 = 0.5;
/// When a machine loses its power.
const POWER_S: f64 = 3.2;
/// When the long cut begins.
const CUT_S: f64 = 5.0;
/// At most so long after the beginning of a cut something is sent into it.
const INTO_S: f64 = 0.05;
/// A connection on which something will be sent into a cut is opened so long before.
const BEFORE_S: f64 = 0.8;
/// Between the end of the long cut and the short one.
const BETWEEN_S: f64 = 2.0;

const WELL: &str = "shop";
const FAR: &str = "branch";
const DARK: &str = "depot";
const PORT: u16 = 80;

/// The parameters, which are documented with their symbols in `stories/tcp-states.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct TcpStates {
    syn_retries: u32,
    retries: u32,
    probe_every_s: f64,
    probes: u32,
    timeout_s: f64,
    time_wait_s: f64,
    dark_s: f64,
    short_cut_s: f64,
    latency_ms: u64,
    tick_ms: u64,
}

/// A thing that the client does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Episode {
    IdleWell,
    IdleFar,
    IdleDark,
    Refused,
    Exchange,
    Reset,
    LostSyn,
    NoAnswer,
    Request,
    Short,
}

const EPISODES: [(Episode, &str, &str); 10] = [
    (Episode::IdleWell, WELL, "waits for a message from the shop"),
    (Episode::IdleFar, FAR, "waits for a message from the branch"),
    (Episode::IdleDark, DARK, "waits for a message from the depot"),
    (Episode::Refused, WELL, "connects where nothing listens"),
    (Episode::Exchange, WELL, "asks the shop, is answered, closes"),
    (Episode::Reset, WELL, "asks a program that throws it out"),
    (Episode::LostSyn, FAR, "connects to the branch, first cut"),
    (Episode::NoAnswer, FAR, "connects to the branch, second cut"),
    (Episode::Request, FAR, "asks the branch, second cut"),
    (Episode::Short, FAR, "asks the branch, third cut"),
];

/// How often something was sent until `span_s` later, with the first time.
fn tries(span_s: f64) -> u32 {
    (0..).take_while(|tries| waited_s(*tries) <= span_s).count() as u32
}

/// When something is sent for the n-th time again, in seconds after the first.
fn waited_s(again: u32) -> f64 {
    RTO.as_secs_f64() * (2.0_f64.powi(again as i32) - 1.0)
}

/// What a program says that does not wait any longer.
const GAVE_UP: &str = "gave up";

impl TcpStates {
    fn round_trip_s(&self) -> f64 {
        2.0 * self.latency_ms as f64 / 1000.0
    }

    fn round_trip_ns(&self) -> u64 {
        2 * self.latency_ms * 1_000_000
    }

    fn cut_for_s(&self) -> f64 {
        let probed_s = f64::from(self.probes + 2) * self.probe_every_s;
        waited_s(self.syn_retries + 1).max(waited_s(self.retries + 1)).max(probed_s).max(self.timeout_s) + 1.0
    }

    fn short_s(&self) -> f64 {
        CUT_S + self.cut_for_s() + BETWEEN_S
    }

    fn duration_s(&self) -> f64 {
        let remembered_s = QUIET_S + self.time_wait_s;
        remembered_s.max(self.short_s() + waited_s(self.retries + 1)).max(POWER_S + self.dark_s) + 2.0
    }

    /// Which time-out of a segment sent again comes after the short cut's end; `None` if it is too close to say.
    fn after_the_cut_s(&self) -> Option<f64> {
        let again = (1..=self.retries).find(|again| waited_s(*again) > self.short_cut_s - INTO_S)?;
        (waited_s(again) > self.short_cut_s + INTO_S).then(|| waited_s(again) + self.round_trip_s())
    }

    /// How long a probed connection takes at least to be given up, after something was heard.
    fn gives_up_s(&self) -> f64 {
        f64::from(self.probes + 1) * self.probe_every_s
    }

    /// When the program of a probed idle connection is told, if nothing answers between these instants, in seconds.
    fn told_s(&self, lost_s: f64, back_s: f64) -> f64 {
        let mut probe_s = OPENED_S + self.round_trip_s() + self.probe_every_s;
        while probe_s < lost_s {
            probe_s += self.round_trip_s() + self.probe_every_s;
        }
        for _ in 0..self.probes {
            if probe_s > back_s {
                return probe_s + self.round_trip_s();
            }
            probe_s += self.probe_every_s;
        }
        probe_s
    }

    fn settings(&self, variant: &str) -> Settings {
        let every = Duration::from_secs_f64(self.probe_every_s);
        Settings {
            syn_retries: self.syn_retries,
            retries: self.retries,
            time_wait: Duration::from_secs_f64(self.time_wait_s),
            keep_alive: (variant == PROBED).then_some((every, self.probes)),
            is_logged: true,
            ..Settings::default()
        }
    }
}

type Scene = kit::Scene<TcpStates, Log>;

/// What came of an episode.
#[derive(Debug, Clone, PartialEq)]
struct Told {
    began_ns: u64,
    ended_ns: u64,
    what: String,
}

#[derive(Default)]
struct Log {
    told: BTreeMap<Episode, Told>,
    /// The connection of each.
    ids: BTreeMap<Episode, u64>,
    stacks: Logs,
}

impl Model for TcpStates {
    fn bounds(&self) -> Vec<Bound> {
        let most = |retries: u32| waited_s(retries.min(20));
        vec![
            // Longer than a connection with one lost SYN takes, and shorter than the kernel waits.
            (
                "timeout_s",
                1.5..=most(self.syn_retries.saturating_add(1)).min(most(self.retries.saturating_add(1))) - 0.5,
            ),
            ("short_cut_s", 0.5..=most(self.retries) - 0.5),
            ("tick_ms", 1.0..=self.latency_ms.min(5) as f64),
        ]
    }

    fn figures(&self) -> Vec<Figure> {
        vec![
            ("rto_s", RTO.as_secs_f64()),
            ("brief_for_s", BRIEF_FOR_S),
            ("brief_s", BRIEF_S),
            ("cut_for_s", self.cut_for_s()),
            ("cut_s", CUT_S),
            ("short_s", self.short_s()),
            ("power_s", POWER_S),
        ]
    }

    fn claim(&self, claims: &mut Predictions) {
        let mut say = |claim, variant, value, because: &str| {
            let tolerance = if value == (0.0, "%") { Within(1.0) } else { Share(0.05) };
            claims.add(claim, variant, value, tolerance, because);
        };
        let round_trip_ms = 1000.0 * self.round_trip_s();
        for variant in [BARE, PROBED, LIMITED] {
            let is_limited = variant == LIMITED;
            say(REFUSED, variant, (round_trip_ms, "ms"), "one round trip: the machine answers");
            say(RESET, variant, (round_trip_ms, "ms"), "one round trip: the machine answers");
            let lost_ms = 1000.0 * waited_s(1) + round_trip_ms;
            say(LOST, variant, (lost_ms, "ms"), "the first time-out, and a round trip");
            let (syn_s, request_s) = match is_limited {
                false => (waited_s(self.syn_retries + 1), waited_s(self.retries + 1)),
                true => (self.timeout_s, self.timeout_s),
            };
            let because = match is_limited {
                true => "the program's own limit",
                false => "the waits after all tries, each twice as long as the one before",
            };
            say(SYN, variant, (syn_s, "s"), because);
            say(REQUEST, variant, (request_s, "s"), because);
            let syns = if is_limited { tries(self.timeout_s) } else { self.syn_retries + 1 };
            // A limit at the very instant of a try says nothing about it.
            if !is_limited || tries(self.timeout_s - 0.05) == tries(self.timeout_s + 0.05) {
                say(SYNS, variant, (f64::from(syns), "SYNs"), "one at each time-out before the end");
            }
            // The other end probes, too: it must not give up before the cut ends.
            let survives = variant != PROBED || self.gives_up_s() > self.short_cut_s + BEFORE_S + INTO_S;
            if let Some(answered_s) = self.after_the_cut_s().filter(|_| survives) {
                let short_s = if is_limited { answered_s.min(self.timeout_s) } else { answered_s };
                say(SHORT, variant, (short_s, "s"), "the first try after the cut, or the program's own limit");
            }
            let (held, through, kept) = match variant {
                BARE => (100.0, 100.0, 100.0),
                PROBED => (0.0, 0.0, 100.0),
                _ => (0.0, 0.0, 0.0),
            };
            say(HELD, variant, (held, "%"), "silence tells nothing; a probe and a limit do");
            say(THROUGH, variant, (through, "%"), "what sends nothing misses nothing");
            say(KEPT, variant, (kept, "%"), "a limit takes a healthy silence for a dead one");
            say(SEGMENTS, variant, (9.0, "packets"), "three to open, two to talk, four to close");
            say(REMEMBERED, variant, (self.time_wait_s, "s"), "the side that closes first remembers");
        }
        let because = "the (n+1)th probe in a row is not sent any more, or one is answered by a reset";
        let back_s = self.told_s(POWER_S, POWER_S + self.dark_s) - POWER_S;
        say(BACK, PROBED, (back_s, "s"), because);
        let cut_s = self.told_s(CUT_S, f64::INFINITY) - CUT_S;
        say(CUT, PROBED, (cut_s, "s"), because);
    }

    fn load(&self, seed: u64) -> Vec<Arrival> {
        let mut stream = load_stream(seed);
        let begins_s = |episode| match episode {
            Episode::IdleWell | Episode::IdleFar | Episode::IdleDark => OPENED_S,
            Episode::Refused | Episode::Exchange | Episode::Reset => QUIET_S,
            Episode::LostSyn => BRIEF_S,
            Episode::NoAnswer => CUT_S,
            Episode::Request => CUT_S - BEFORE_S,
            Episode::Short => self.short_s() - BEFORE_S,
        };
        let mut load: Vec<Arrival> = (0..)
            .zip(EPISODES)
            .map(|(kind, (episode, ..))| {
                let at_s = begins_s(episode) + stream.random_range(0.005..INTO_S);
                Arrival { at_us: (at_s * 1e6) as u64, kind }
            })
            .collect();
        load.sort_by_key(|arrival| (arrival.at_us, arrival.kind));
        load
    }

    fn faults(&self) -> Vec<Fault> {
        let cut = |at_s, for_s| lasting(at_s, for_s, dead(FAR));
        let dark = PowerLoss { target: Target(DARK.into()), torn: false, at_operation: None, from_seek: false };
        vec![
            cut(BRIEF_S, BRIEF_FOR_S),
            lasting(POWER_S, self.dark_s, dark.into()),
            cut(CUT_S, self.cut_for_s()),
            cut(self.short_s(), self.short_cut_s),
        ]
    }

    fn run(&self, setup: &Setup) -> Result<Observed, RunError> {
        Scene::deploy(self, setup, self.tick_ms, self.duration_s(), self.latency_ms)
            .host(WELL, Scene::server)
            .host(FAR, Scene::server)
            .host(DARK, Scene::server)
            .host("client", Scene::client)
            .run(Scene::measure, Scene::evidence)
    }
}

impl Scene {
    /// A host's stack, whose log is kept at the end.
    fn stack(self: &Rc<Self>, host: &Host) -> Tcp {
        let tcp = Tcp::start(host, self.p.settings(self.variant)).expect("a process has its stack to itself");
        let (own, scene, kept) = (host.clone(), self.clone(), tcp.clone());
        let end_ns = ((self.p.duration_s() - 0.5) * 1e9) as u64;
        host.spawn(async move {
            sleep_until(&own, end_ns).await;
            let entries = kept.with(|stack, _| stack.log().to_vec());
            scene.log().stacks.insert(own.name().to_string(), entries);
        });
        tcp
    }

    async fn server(self: Rc<Self>, host: Host) {
        let listener = self.stack(&host).listen(PORT);
        loop {
            let stream = listener.accept().await;
            host.spawn(async move {
                loop {
                    match stream.read().await {
                        Ok(bytes) if bytes == b"leave" => return stream.abort(),
                        Ok(bytes) if !bytes.is_empty() => {
                            if stream.write(b"answer").await.is_err() {
                                return;
                            }
                        }
                        _ => return,
                    }
                }
            });
        }
    }

    async fn client(self: Rc<Self>, host: Host) {
        let tcp = self.stack(&host);
        self.offer(host, async move |scene, host, number| scene.play(host, &tcp, number).await).await;
    }

    async fn play(&self, host: &Host, tcp: &Tcp, number: usize) -> bool {
        let (episode, target, _) = EPISODES[self.load[number].kind as usize];
        let port = if episode == Episode::Refused { PORT + 1 } else { PORT };
        let stream = tcp.begin(named(host, target), port).expect("there are ports enough");
        self.log().ids.insert(episode, stream.id());
        let mut began_ns = host.now_ns();
        let handshake = Leg::begin(host, None, &format!("SYN sent: connects to {target}"), self.p.round_trip_ns());
        let mut what = self.wait(stream.opened()).await.map_or_else(|told| told, |()| "connected".to_string());
        // A reset is an answer too.
        if what == "connected" || what == Failure::Refused.to_string() {
            handshake.answered();
        } else {
            drop(handshake);
        }
        if what == "connected" && episode != Episode::LostSyn {
            if matches!(episode, Episode::Request | Episode::Short) {
                life::begin(host, Part::Idle, "established: the program has nothing to say yet");
                sleep_until(host, began_ns + (BEFORE_S * 1e9) as u64).await;
            }
            // Where something is asked, that is what the program waits for.
            began_ns = host.now_ns();
            what = match episode {
                Episode::IdleWell | Episode::IdleFar | Episode::IdleDark => {
                    life::begin(host, Part::Idle, "established: the program waits for the server to say something");
                    self.read(&stream).await
                }
                Episode::Reset => self.ask(host, &stream, b"leave").await,
                _ => self.ask(host, &stream, b"question").await,
            };
        }
        life::note(host, Part::Processing, &format!("the program is told: {what}"));
        let served = what == "connected" || what == "answer";
        let told = Told { began_ns, ended_ns: host.now_ns(), what };
        self.log().told.insert(episode, told);
        served
    }

    /// Waits for something, for as long as the variant lets a program wait; otherwise what the program is told.
    async fn wait<T, E: std::fmt::Display>(&self, what: impl Future<Output = Result<T, E>>) -> Result<T, String> {
        let limit = if self.variant == LIMITED { self.p.timeout_s } else { f64::from(u32::MAX) };
        within(limit, what).await.ok_or(GAVE_UP)?.map_err(|failure| failure.to_string())
    }

    async fn read(&self, stream: &Stream) -> String {
        match self.wait(stream.read()).await {
            Ok(bytes) if bytes.is_empty() => "the end".into(),
            Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
            Err(told) => told,
        }
    }

    async fn ask(&self, host: &Host, stream: &Stream, question: &[u8]) -> String {
        let leg = Leg::begin(host, None, "established: the question, and its answer", self.p.round_trip_ns());
        if let Err(failure) = stream.write(question).await {
            return failure.to_string();
        }
        let told = self.read(stream).await;
        // Whatever comes from the other end is an answer; a time-out is none.
        if told != Failure::TimedOut.to_string() && told != GAVE_UP {
            leg.answered();
        }
        told
    }

    fn measure(&self) -> Vec<Measurement> {
        let log = self.log();
        // NaN if the program was told something else, or nothing.
        let after_s = |episode, words: &[&str]| {
            let told = log.told.get(&episode).filter(|told| words.contains(&told.what.as_str()));
            told.map_or(f64::NAN, |told| (told.ended_ns - told.began_ns) as f64 / 1e9)
        };
        let at_s = |episode| log.told.get(&episode).map_or(f64::NAN, |told| told.ended_ns as f64 / 1e9);
        let held = |episode| percent(usize::from(!log.told.contains_key(&episode)), 1);
        let given_up: &[&str] = &["connection timed out", GAVE_UP];
        let own = log.stacks.get("client").into_iter().flatten();
        let of = |episode| {
            let id = log.ids.get(&episode).copied();
            own.clone().filter(move |entry| Some(entry.id) == id)
        };
        let syns =
            of(Episode::NoAnswer).filter(|entry| matches!(entry.event, Event::Sent(segment) if segment.syn)).count();
        let passed = |entry: &&Entry| matches!(entry.event, Event::Sent(_) | Event::Received(_));
        let became = |state| of(Episode::Exchange).find(|entry| entry.event == Event::Became(state));
        let remembered_ns = became(State::TimeWait).zip(became(State::Closed)).map(|(from, to)| to.at_ns - from.at_ns);
        vec![
            Measurement::new(REFUSED, 1000.0 * after_s(Episode::Refused, &["connection refused"])),
            Measurement::new(RESET, 1000.0 * after_s(Episode::Reset, &["connection reset by peer"])),
            Measurement::new(LOST, 1000.0 * after_s(Episode::LostSyn, &["connected"])),
            Measurement::new(SYN, after_s(Episode::NoAnswer, given_up)),
            Measurement::new(SYNS, syns as f64),
            Measurement::new(REQUEST, after_s(Episode::Request, given_up)),
            Measurement::new(SHORT, after_s(Episode::Short, &["answer", GAVE_UP])),
            Measurement::new(BACK, at_s(Episode::IdleDark) - POWER_S),
            Measurement::new(CUT, at_s(Episode::IdleFar) - CUT_S),
            Measurement::new(HELD, held(Episode::IdleDark)),
            Measurement::new(THROUGH, held(Episode::IdleFar)),
            Measurement::new(KEPT, held(Episode::IdleWell)),
            Measurement::new(SEGMENTS, of(Episode::Exchange).filter(passed).count() as f64),
            Measurement::new(REMEMBERED, seconds(remembered_ns)),
        ]
    }

    /// What the programs are told, and what passed on the wire meanwhile. What a lesson asks for is not in what it shows.
    fn evidence(&self) -> Vec<Table> {
        let log = self.log();
        let mut told = Table::new("what the client's programs are told", &["a program", "is told", "after s"]);
        for (episode, _, does) in EPISODES {
            let (what, after) = match log.told.get(&episode) {
                Some(told) => (told.what.clone(), format!("{:.2}", (told.ended_ns - told.began_ns) as f64 / 1e9)),
                None => ("nothing".into(), "-".into()),
            };
            told.row([does.to_string(), what, after]);
        }
        let of = |episode, title: &str| {
            log.ids.get(&episode).map(|id| timeline(title, &log.stacks, &exchange(&log.stacks, "client", *id)))
        };
        let mut tables = vec![told];
        tables.extend(of(Episode::Exchange, "a connection in order, seen at both ends"));
        tables.extend(of(Episode::Reset, "a connection that is thrown away"));
        tables.extend(of(Episode::LostSyn, "a SYN that is lost"));
        if self.variant != LIMITED {
            tables.extend(of(Episode::NoAnswer, "SYNs into a cut"));
            tables.extend(of(Episode::Request, "a request into a cut"));
            tables.extend(of(Episode::IdleDark, "an idle connection whose other end loses its power"));
        }
        tables
    }
}
