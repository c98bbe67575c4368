//! latency-not-bandwidth: a page of many small resources, one after the other, far away.
//!
//! Its time is n (RTT + wait + work + bytes / bandwidth), plus a connection's round trip. If RTT is by far the largest
//! term, ten times the bandwidth changes nothing.

use super::claim::Tolerance::Share;
use super::claim::{Measurement, Predictions};
use super::evidence::{Table, mean, percentile_ms};
use super::http::{Connection, Reply, numbers, serve};
use super::kit::{self, Queue};
use super::life;
use super::model::{Arrival, Bound, Described, Model, Observed, Setup};
use super::world::{load_stream, poisson, sleep_until};
use schism::host::Host;
use schism::run::RunError;
use schism::run::life::Part;
use serde::{Deserialize, Serialize};
use std::rc::Rc;

const FAR: &str = "far-away";
const BANDWIDTH: &str = "ten-times-bandwidth";
const NEARER: &str = "nearer";
const FEWER: &str = "one-request";

const PAGE: &str = "time of a page";
const DISTANCE: &str = "of it, distance";
const QUEUE: &str = "of it, waiting for the server";

/// The parameters, which are documented with their symbols in `stories/latency-not-bandwidth.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct LatencyNotBandwidth {
    resources: u32,
    resource_kb: f64,
    mbit_per_s: f64,
    work_ms: f64,
    utilization: f64,
    latency_ms: u64,
    nearer_ms: u64,
    pages: u32,
    tick_ms: u64,
}

impl LatencyNotBandwidth {
    fn latency(&self, variant: &str) -> u64 {
        if variant == NEARER { self.nearer_ms } else { self.latency_ms }
    }

    /// Milliseconds on the wire of one resource.
    fn transfer_ms(&self, variant: &str) -> f64 {
        let faster = if variant == BANDWIDTH { 10.0 } else { 1.0 };
        self.resource_kb * 8.0 / (self.mbit_per_s * faster)
    }

    /// The mean wait in a queue with random arrivals and constant work S (M/D/1): rho S / (2 (1 - rho)).
    fn wait_ms(&self) -> f64 {
        self.utilization * self.work_ms / (2.0 * (1.0 - self.utilization))
    }

    /// Requests of a page, and resources in each.
    fn requests(&self, variant: &str) -> (u32, u32) {
        if variant == FEWER { (1, self.resources) } else { (self.resources, 1) }
    }

    /// Milliseconds of a page: for distance, for waiting, in all.
    fn page_ms(&self, variant: &str) -> (f64, f64, f64) {
        let (requests, each) = self.requests(variant);
        let round_trip_ms = 2.0 * self.latency(variant) as f64;
        let distance = f64::from(requests + 1) * round_trip_ms;
        let wait = f64::from(requests) * self.wait_ms();
        let rest = f64::from(requests * each) * (self.work_ms + self.transfer_ms(variant));
        (distance, wait, distance + wait + rest)
    }

    fn duration_s(&self, variant: &str) -> f64 {
        let (_, _, page) = self.page_ms(variant);
        2.0 + 1.3 * f64::from(self.pages) * page / 1000.0
    }
}

type Scene = kit::Scene<LatencyNotBandwidth, Vec<Page>>;

/// One page, as measured, in nanoseconds.
#[derive(Debug, Clone, Copy, Default)]
struct Page {
    took_ns: u64,
    waited_ns: u64,
    worked_ns: u64,
    sent_ns: u64,
}

impl Model for LatencyNotBandwidth {
    fn bounds(&self) -> Vec<Bound> {
        vec![("tick_ms", 1.0..=self.latency_ms.min(self.nearer_ms) as f64)]
    }

    fn claim(&self, claims: &mut Predictions) {
        let share = Share(0.15);
        for variant in self.variants() {
            let (distance, wait, page) = self.page_ms(variant.name);
            let because = "n (RTT + wait + work + bytes / bandwidth) + RTT";
            claims.add(PAGE, variant.name, (page, "ms"), share, because);
            claims.add(DISTANCE, variant.name, (distance, "ms"), share, "(n + 1) RTT");
            // One request a page is too few for a mean.
            if variant.name == FAR && self.utilization > 0.0 {
                let tolerance = Share(0.3);
                let because = "n x rho S / (2 (1 - rho)) (M/D/1); the mean of a heavy tail, so within 30 %";
                claims.add(QUEUE, variant.name, (wait, "ms"), tolerance, because);
            }
        }
    }

    fn load(&self, seed: u64) -> Vec<Arrival> {
        let per_s = self.utilization * 1000.0 / self.work_ms;
        let until_s = self.variants().iter().map(|variant| self.duration_s(variant.name)).fold(0.0, f64::max);
        if per_s > 0.0 { poisson(&mut load_stream(seed), per_s, until_s, 0) } else { Vec::new() }
    }

    fn run(&self, setup: &Setup) -> Result<Observed, RunError> {
        Scene::deploy(self, setup, self.tick_ms, self.duration_s(setup.variant), self.latency(setup.variant))
            .host("server", Scene::server)
            .host("browser", Scene::browser)
            .run(Scene::measure, Scene::evidence)
    }
}

impl Scene {
    /// Serves `/n`, n resources at once, and works for others meanwhile. Answers take their time on the wire.
    async fn server(self: Rc<Self>, host: Host) {
        let (work_ns, transfer_ns) = ((self.p.work_ms * 1e6) as u64, (self.p.transfer_ms(self.variant) * 1e6) as u64);
        let queue = Rc::new(Queue::default());
        let (own, shared) = (host.clone(), queue.clone());
        host.spawn(async move {
            for other in &self.load {
                sleep_until(&own, other.at_us * 1000).await;
                shared.book(&own, work_ns);
            }
        });
        serve(host, async move |host, path| {
            let (now_ns, [resources]) = (host.now_ns(), numbers(&path));
            let (worked_ns, sent_ns) = (resources * work_ns, resources * transfer_ns);
            let waited_ns = queue.book(host, worked_ns) - worked_ns - now_ns;
            if let Some(ticket) = life::ticket() {
                ticket.begin(now_ns, Part::Queueing, "behind others in the server's queue");
                ticket.begin(now_ns + waited_ns, Part::Processing, "the server works");
                ticket.begin(now_ns + waited_ns + worked_ns, Part::Transfer, "its bytes go onto the wire");
            }
            sleep_until(host, now_ns + waited_ns + worked_ns + sent_ns).await;
            Reply { body: format!("{waited_ns} {worked_ns} {sent_ns}").into(), ..Reply::ok() }
        })
        .await;
    }

    async fn browser(self: Rc<Self>, host: Host) {
        for _ in 0..self.p.pages {
            let page = life::follow(host.clone(), self.load_page(&host)).await;
            self.log().extend(page);
        }
        std::future::pending().await
    }

    /// Loads a page over a connection of its own.
    async fn load_page(&self, host: &Host) -> std::io::Result<Page> {
        let (begins_ns, (requests, each)) = (host.now_ns(), self.p.requests(self.variant));
        let mut connection = Connection::open(host, "server").await?;
        let mut page = Page::default();
        for _ in 0..requests {
            let reply = connection.get(&format!("/{each}")).await?;
            let [waited_ns, worked_ns, sent_ns] = numbers(&String::from_utf8_lossy(&reply.body));
            page.waited_ns += waited_ns;
            page.worked_ns += worked_ns;
            page.sent_ns += sent_ns;
        }
        Ok(Page { took_ns: host.now_ns() - begins_ns, ..page })
    }

    fn measure(&self) -> Vec<Measurement> {
        let mean_ms = |of: fn(&Page) -> u64| mean(self.log().iter().map(of)) / 1e6;
        let whole_ms = mean_ms(|page| page.took_ns);
        vec![
            Measurement::new(PAGE, whole_ms),
            Measurement::new(DISTANCE, whole_ms - mean_ms(|page| page.waited_ns + page.worked_ns + page.sent_ns)),
            Measurement::new(QUEUE, mean_ms(|page| page.waited_ns)),
        ]
    }

    /// Page loads, as the browser and the server's log show them.
    fn evidence(&self) -> Vec<Table> {
        let title = "page loads: the browser's clock beside the server's log, in ms";
        let mut table = Table::new(title, &["", "median", "90 %"]);
        let mut row = |name: &str, of: fn(&Page) -> u64| {
            let [median, high] = [0.5, 0.9].map(|share| percentile_ms(self.log().iter().map(of), share));
            table.cells(&[&name, &median, &high]);
        };
        row("until the page is there", |page| page.took_ns);
        row("of it, in the server's queue", |page| page.waited_ns);
        row("of it, at work in the server", |page| page.worked_ns);
        vec![table]
    }
}
