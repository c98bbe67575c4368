//! The `head-of-line` lesson: a page of small files is loaded over HTTP/1.1, HTTP/2 and HTTP/3. The first load has no
//! packet loss, the second loses one chosen packet, and the others lose packets at random.
//!
//! With c connections that each carry one request at a time, n files take ceil(n / c) round trips. With multiplexing,
//! they take one. A lost packet costs about one more round trip. TCP also holds back all later files of its connection,
//! and QUIC does not, but the page is complete only when the lost file has arrived.

use crate::components;
use crate::evidence_tables::{EvidenceTable, decimal_millis, mean_ms, percentile_ms};
use crate::model_description::describe_model;
use crate::model_trait::{DerivedValue, HasModelDescription, LessonModel, VariantResults, VariantSetup};
use crate::page_load::{Browser, HttpVersion, RETRANSMISSION_TIMEOUT, SERVER, TRANSMISSION_TIME, serve};
use crate::predictions::Tolerance::{Absolute, Relative};
use crate::predictions::{Measurement, Predictions};
use crate::simulation_helpers::{packet_loss, sleep_until};
use schism_faults::schedule::Fault;
use schism_run::RunError;
use schism_sim::host::Host;
use schism_trace::time::ScenarioTime;
use serde::{Deserialize, Serialize};
use std::io;
use std::rc::Rc;
use std::time::Duration;

const HTTP_1: &str = "http-1";
const HTTP_2: &str = "http-2";
const HTTP_3: &str = "http-3";

const WITHOUT_LOSS: &str = "page load time without loss";
const WITH_LOSS: &str = "average page load time with loss";
const DELAYED_FILES: &str = "files delayed by one lost packet";

/// The round-trip time. The simulator's TCP has no fast retransmit, which would repair a loss in one round trip as QUIC
/// does. With this value its timeout takes just as long, so neither protocol has an unfair advantage.
const ROUND_TRIP: Duration = RETRANSMISSION_TIMEOUT;
/// The file, counted from 1, whose packet the second page loses.
const LOST_FILE: u32 = 6;
/// The index of the first page with random loss that is measured.
const FIRST_LOSSY_PAGE: u32 = 3;
/// The number of those pages.
const LOSSY_PAGES: u32 = 60;
/// The time between the starts of two pages. It suffices to open all connections, or to lose every file of a page.
const PAGE_INTERVAL: Duration = Duration::from_secs(20);
const TICK_MS: u64 = 1;

/// The lesson's parameters, documented with their symbols in `lessons/head-of-line.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HeadOfLine {
    files: u32,
    connections: u32,
    loss_percent: f64,
}

/// Returns the start of the page with the given index. It is the same in all variants, so that they share a time axis.
fn page_start(index: u32) -> ScenarioTime {
    ScenarioTime::ZERO + PAGE_INTERVAL * (index + 1)
}

impl HeadOfLine {
    fn version(&self, variant: &str) -> HttpVersion {
        match variant {
            HTTP_1 => HttpVersion::Http1(self.connections),
            HTTP_2 => HttpVersion::Http2,
            _ => HttpVersion::Http3,
        }
    }

    /// Returns the number of requests that can be in flight.
    fn concurrency(&self, variant: &str) -> u32 {
        if variant == HTTP_1 {
            self.connections
        } else {
            self.files
        }
    }

    /// Returns the time from the start of a page without loss until the arrival of `file`, which is counted from 1.
    fn arrival(&self, variant: &str, file: u32) -> Duration {
        let concurrency = self.concurrency(variant);
        let rounds = file.div_ceil(concurrency);
        let earlier_in_round = (file - 1) % concurrency;
        (ROUND_TRIP + TRANSMISSION_TIME) * rounds + TRANSMISSION_TIME * earlier_in_round
    }

    /// Returns the probability of each number of round trips that a page takes with random loss. A lost packet keeps
    /// its request in flight for a second round trip, in which its connection cannot start another.
    fn round_trip_probabilities(&self, variant: &str) -> Vec<f64> {
        let concurrency = self.concurrency(variant) as usize;
        let files = self.files as usize;
        let loss = self.loss_percent / 100.0;

        // The probability of each state, indexed by the files not yet requested and the lost ones in flight.
        let no_states = vec![vec![0.0; concurrency + 1]; files + 1];
        let mut states = no_states.clone();
        states[files][0] = 1.0;

        let mut probabilities = vec![0.0];
        for _ in 0..2 * files.div_ceil(concurrency) {
            let mut next = no_states.clone();
            for (unrequested, by_lost) in states.iter().enumerate() {
                for (lost, probability) in by_lost.iter().enumerate() {
                    let requested = unrequested.min(concurrency - lost);
                    for (newly_lost, chance) in binomial_probabilities(requested, loss).iter().enumerate() {
                        next[unrequested - requested][newly_lost] += probability * chance;
                    }
                }
            }
            probabilities.push(std::mem::take(&mut next[0][0]));
            states = next;
        }
        probabilities
    }

    fn predict_time_with_loss(&self, claims: &mut Predictions, variant: &'static str) {
        let mut mean = 0.0;
        let mut mean_square = 0.0;
        for (round_trips, probability) in (0..).zip(self.round_trip_probabilities(variant)) {
            mean += probability * f64::from(round_trips);
            mean_square += probability * f64::from(round_trips * round_trips);
        }
        let mut variance = (mean_square - mean * mean).max(0.0);

        let extra_rounds = mean - f64::from(self.files.div_ceil(self.concurrency(variant)));
        let round_trip_ms = decimal_millis(ROUND_TRIP);
        let half_round_ms = decimal_millis(TRANSMISSION_TIME * self.concurrency(variant)) / 2.0;
        let extra_ms = if variant == HTTP_3 {
            // Unlike the simulator's TCP, QUIC can lose the same data twice. No later packet reveals the second loss,
            // so its repair takes a probe timeout and a round trip.
            const REPAIR_ROUNDS: f64 = 2.0;
            let lost_twice = (self.loss_percent / 100.0).powi(2);
            let pages_affected = 1.0 - (1.0 - lost_twice).powi(self.files as i32);
            variance += REPAIR_ROUNDS.powi(2) * pages_affected * (1.0 - pages_affected);
            (extra_rounds + REPAIR_ROUNDS * pages_affected) * round_trip_ms
        } else {
            // On average, the lost file is in the middle of its round, and its timer starts that much before the end.
            extra_rounds * (round_trip_ms - half_round_ms)
        };

        let time_ms = decimal_millis(self.arrival(variant, self.files)) + extra_ms;
        let standard_error = (variance / f64::from(LOSSY_PAGES)).sqrt();
        // The formula approximates the order of the files within a round, and QUIC's timers.
        let tolerance = Absolute(0.1 * time_ms + 4.0 * standard_error * round_trip_ms);
        let rationale = "the time without loss + RTT x the expected number of extra rounds for retransmissions";
        claims.add(WITH_LOSS, variant, (time_ms, "ms"), tolerance, rationale);
    }

    /// Returns the loss of [`LOST_FILE`] on the second page, and the random loss on all later ones.
    fn losses(&self, variant: &str) -> Vec<Fault> {
        let lose_file = |page| {
            let sent = page_start(page) + (self.arrival(variant, LOST_FILE) - ROUND_TRIP / 2);
            let every_packet = packet_loss(SERVER, "browser", 1_000_000);
            Fault::new(
                sent.as_millis(),
                Some(TRANSMISSION_TIME.as_millis() as u64),
                every_packet,
            )
        };

        let mut faults = vec![lose_file(1)];
        let loss_ppm = (self.loss_percent * 10_000.0).round() as u32;
        if loss_ppm > 0 {
            let some_packets = packet_loss(SERVER, "browser", loss_ppm);
            faults.push(Fault::new(page_start(2).as_millis(), None, some_packets));

            // The slides compare the third pages, which would be unfair if only one of them lost a packet.
            faults.push(lose_file(2));
        }
        faults
    }
}

/// Returns the probability of each number of successes in `trials` independent trials.
fn binomial_probabilities(trials: usize, chance: f64) -> Vec<f64> {
    let mut probabilities = vec![(1.0 - chance).powi(trials as i32)];
    for successes in 0..trials {
        let combinations = (trials - successes) as f64 / (successes + 1) as f64;
        probabilities.push(probabilities[successes] * combinations * chance / (1.0 - chance));
    }
    probabilities
}

type Sim = components::LessonSim<HeadOfLine, RunLog>;

/// The time from the start of a page until each of its files arrived.
type Arrivals = Vec<Duration>;

#[derive(Default)]
struct RunLog {
    without_loss: Arrivals,
    with_one_loss: Arrivals,
    with_random_loss: Vec<Arrivals>,
}

/// Returns the time until the last file of each page arrived.
fn load_times(pages: &[Arrivals]) -> impl Iterator<Item = Duration> {
    pages.iter().filter_map(|arrivals| arrivals.iter().max()).copied()
}

describe_model!(HeadOfLine, "head-of-line");

impl LessonModel for HeadOfLine {
    fn derived_values(&self) -> Vec<DerivedValue> {
        vec![
            ("round_trip_ms", decimal_millis(ROUND_TRIP)),
            ("transmission_ms", decimal_millis(TRANSMISSION_TIME)),
            ("lost_file", LOST_FILE.into()),
            ("lossy_pages", LOSSY_PAGES.into()),
        ]
    }

    fn add_predictions(&self, claims: &mut Predictions) {
        for variant in self.variants().iter().map(|variant| variant.name) {
            let time_ms = decimal_millis(self.arrival(variant, self.files));
            let rationale = "ceil(files / requests in flight) x RTT + the transmission times";
            claims.add(WITHOUT_LOSS, variant, (time_ms, "ms"), Relative(0.01), rationale);
            self.predict_time_with_loss(claims, variant);
        }

        let from_lost_file = (self.files - LOST_FILE + 1).into();
        let rationale = "TCP delivers in order, so all later files wait for the lost one";
        claims.add_exact(DELAYED_FILES, HTTP_2, from_lost_file, rationale);
        claims.add_exact(DELAYED_FILES, HTTP_3, 1, "QUIC orders each file separately");
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        let mut setup = setup.clone();
        setup.faults.extend(self.losses(setup.variant));

        let version = self.version(setup.variant);
        let duration_s = page_start(FIRST_LOSSY_PAGE + LOSSY_PAGES).as_secs_f64();
        let latency_ms = ROUND_TRIP.as_millis() as u64 / 2;
        Sim::deploy(self, &setup, TICK_MS, duration_s, latency_ms)
            .host(SERVER, move |_, host| serve(host, version))
            .host("browser", Sim::browser)
            .run(Sim::measure, Sim::evidence)
    }
}

impl Sim {
    async fn browser(self: Rc<Self>, host: Host) {
        let log = self.browse(&host).await.expect("both transports repair every loss");
        *self.log() = log;
        std::future::pending().await
    }

    async fn browse(&self, host: &Host) -> io::Result<RunLog> {
        let browser = Browser::open(host, self.params.version(self.variant)).await?;
        let load = async |index, class| {
            sleep_until(host, page_start(index)).await;
            browser.load(self.params.files, class).await
        };

        let mut log = RunLog {
            without_loss: load(0, "no loss").await?,
            with_one_loss: load(1, "one lost packet").await?,
            with_random_loss: Vec::new(),
        };
        // This page is no random sample, so it is only drawn.
        load(2, "example of random loss").await?;
        for index in 0..LOSSY_PAGES {
            let arrivals = load(FIRST_LOSSY_PAGE + index, "random loss").await?;
            log.with_random_loss.push(arrivals);
        }
        Ok(log)
    }

    fn measure(&self) -> Vec<Measurement> {
        let log = self.log();
        let without_loss_ms = mean_ms(load_times(std::slice::from_ref(&log.without_loss)));

        let arrivals = log.with_one_loss.iter().zip(&log.without_loss);
        let delayed = arrivals.filter(|(with_loss, without_loss)| **with_loss >= **without_loss + ROUND_TRIP / 2);

        vec![
            Measurement::new(WITHOUT_LOSS, without_loss_ms),
            Measurement::new(WITH_LOSS, mean_ms(load_times(&log.with_random_loss))),
            Measurement::new(DELAYED_FILES, delayed.count() as f64),
        ]
    }

    fn evidence(&self) -> Vec<EvidenceTable> {
        let header = ["network", "loads", "fastest", "average", "slowest"];
        let mut table = EvidenceTable::new("page load times, in ms", &header);

        let log = self.log();
        for (network, pages) in [
            ("without loss", std::slice::from_ref(&log.without_loss)),
            ("with random loss", &log.with_random_loss),
        ] {
            let fastest = percentile_ms(load_times(pages), 0.0);
            let average = mean_ms(load_times(pages)).round();
            let slowest = percentile_ms(load_times(pages), 1.0);
            table.push_cells(&[&network, &pages.len(), &fastest, &average, &slowest]);
        }
        vec![table]
    }
}
