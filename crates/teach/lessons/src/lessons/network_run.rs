//! A run with traced requests, encoded for the picture in `crates/tools/report/pages/slides/`. Times are in simulated
//! microseconds.

use super::network_layout::{NetworkLayout, PartKind, PartLayout};
use indexmap::IndexSet;
use schism_lesson_models::model_trait::VariantResults;
use schism_lesson_models::text_template::TextValues;
use schism_lesson_models::traced_request::{Route, RunTraces, TracedSpan};
use schism_lesson_models::validation_error::ValidationError;
use schism_report::request_spans::SpanKind;
use schism_scenario::name_suggestions::allowed_names_help;
use schism_trace::time::ScenarioTime;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// Everything that the picture shows of one run.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct NetworkRunData {
    /// What the lesson calls its requests, in the plural.
    noun: String,
    /// The boxes, in the order of the lesson's file.
    parts: Vec<NetworkPart>,
    faults: Vec<NetworkFault>,
    /// The names of the classes of requests, in alphabetical order. That of requests without a class is empty.
    classes: Vec<String>,
    span_types: Vec<SpanType>,
    /// One row per request, in the order in which they were offered, with these columns:
    ///
    /// 1. The start time.
    /// 2. Whether the request was served: 1 for yes, 0 for no, or -1 if the run ended first.
    /// 3. Its index in `classes`.
    /// 4. Two further columns for each of its contiguous spans: the index in `span_types`, and the duration.
    requests: Vec<Vec<i64>>,
    /// The slots that are in use. The columns are the start, the end, and the indexes in `classes` and `span_types`.
    held_slots: Vec<[i64; 4]>,
    /// The attempts that still wait or are processed after their clients have left, in the columns of `held_slots`.
    abandoned_work: Vec<[i64; 4]>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct NetworkPart {
    /// The places that it includes.
    places: Vec<String>,
    kind: PartKind,
    label: String,
    column: u8,
    slots: Option<u32>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct NetworkFault {
    /// The index of the part that has the fault, or of one end of the link that has it.
    part: usize,
    /// The other end of that link.
    to: Option<usize>,
    text: String,
    from_us: i64,
    until_us: i64,
}

/// What many spans have in common.
#[derive(Debug, PartialEq, Eq, Hash, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct SpanType {
    #[cfg_attr(test, ts(as = "schism_typescript::Foreign<_>"))]
    kind: SpanKind,
    label: String,
    /// The step of the request, or empty if the lesson names none.
    stage: String,
    /// Indexes of parts, which are equal unless the span is a message between two of them.
    from: usize,
    to: usize,
    /// Whether the message is answered within the span.
    is_round_trip: bool,
    is_retry: bool,
}

/// The run of one variant, and what is needed to draw it.
pub(crate) struct NetworkRun<'a> {
    pub variant: &'a str,
    pub results: &'a VariantResults,
    pub layout: &'a NetworkLayout,
    pub values: &'a TextValues,
}

impl NetworkRun<'_> {
    /// Encodes the requests and resources that start before `until`.
    ///
    /// # Errors
    /// Returns an error if the layout has no part for a place of the run, or if one of its numbers is invalid.
    pub(crate) fn encode(&self, until: ScenarioTime) -> Result<NetworkRunData, ValidationError> {
        let RunTraces { requests, resources } = &self.results.traces;
        let parts = self.build_parts()?;
        let mut span_types = SpanTypes::new(&parts);

        let classes: BTreeSet<&str> = requests.iter().map(|request| &*request.class).chain([""]).collect();
        let classes: Vec<&str> = classes.into_iter().collect();
        let class_index = |class: &str| classes.binary_search(&class).expect("a request has the class") as i64;

        let mut rows = Vec::new();
        for request in requests.iter().take_while(|request| request.at <= until) {
            let served = request.served.map_or(-1, i64::from);
            let mut row = vec![micros(request.at), served, class_index(&request.class)];
            for span in &request.spans {
                // Round the endpoints, not the durations, so that the spans add up to the rounded latency.
                row.extend([span_types.index_of(span), micros(span.until) - micros(span.from)]);
            }
            rows.push(row);
        }

        let mut held_slots = Vec::new();
        let mut abandoned_work = Vec::new();
        for resource in resources.iter().filter(|resource| resource.span.from <= until) {
            let span = &resource.span;
            let row = [
                micros(span.from),
                micros(span.until),
                class_index(&resource.class),
                span_types.index_of(span),
            ];
            if resource.is_abandoned {
                abandoned_work.push(row);
            } else {
                held_slots.push(row);
            }
        }

        Ok(NetworkRunData {
            noun: self.layout.noun.clone(),
            faults: self.build_faults(&span_types.part_indexes, until)?,
            classes: classes.iter().map(ToString::to_string).collect(),
            span_types: span_types.types.into_iter().collect(),
            parts,
            requests: rows,
            held_slots,
            abandoned_work,
        })
    }

    /// Returns the places that the spans touch, or at which the layout shows a fault.
    pub(crate) fn places(&self) -> BTreeSet<&str> {
        let RunTraces { requests, resources } = &self.results.traces;
        let request_spans = requests.iter().flat_map(|request| &request.spans);
        let spans = request_spans.chain(resources.iter().map(|resource| &resource.span));

        let mut places = BTreeSet::new();
        places.extend(spans.flat_map(|span| span.route.ends()).map(|place| &**place));
        for fault in self.layout.faults.iter().filter(|fault| fault.applies_to(self.variant)) {
            places.insert(&fault.place);
            places.extend(fault.to.as_deref());
        }
        places
    }

    fn build_parts(&self) -> Result<Vec<NetworkPart>, ValidationError> {
        let layouts = &self.layout.parts;
        let mut places_of_parts = vec![Vec::new(); layouts.len()];
        for place in self.places() {
            let Some(index) = layouts.iter().position(|part| part.includes(place, self.variant)) else {
                let known = layouts.iter().flat_map(|part| &part.places).map(String::as_str);
                let help = allowed_names_help(place, known.collect());
                let problem = format!("no part includes the place `{place}` of `{}`", self.variant);
                return Err(ValidationError::new(problem, format!("add it to `places`; {help}")));
            };
            places_of_parts[index].push(place.to_owned());
        }

        let mut parts = Vec::new();
        for (layout, mut places) in layouts.iter().zip(places_of_parts) {
            // `server-10` follows `server-9`.
            places.sort_by_key(String::len);

            if layout.each && places.len() > 1 {
                for (number, place) in (1..).zip(places) {
                    let mut part = self.build_part(layout, vec![place])?;
                    part.label = format!("{} {number}", part.label);
                    parts.push(part);
                }
            } else if !places.is_empty() {
                parts.push(self.build_part(layout, places)?);
            }
        }
        Ok(parts)
    }

    fn build_part(&self, layout: &PartLayout, places: Vec<String>) -> Result<NetworkPart, ValidationError> {
        let slots = layout.slots.as_ref().map(|slots| slots.evaluate(self.values));
        Ok(NetworkPart {
            places,
            kind: layout.kind,
            label: self.values.fill(&layout.label)?.text,
            column: layout.column,
            slots: slots.transpose()?.map(|slots| slots.round() as u32),
        })
    }

    fn build_faults(
        &self,
        part_indexes: &BTreeMap<&str, usize>,
        until: ScenarioTime,
    ) -> Result<Vec<NetworkFault>, ValidationError> {
        let mut faults = Vec::new();
        for fault in self.layout.faults.iter().filter(|fault| fault.applies_to(self.variant)) {
            let from_s = fault.from_s.evaluate(self.values)?;
            let until_s = match &fault.until_s {
                Some(until_s) => until_s.evaluate(self.values)?,
                None => self.results.simulated_s,
            };
            let text = self.values.fill(&fault.text)?.text;

            // A condition can leave out the text of a fault that the parameters disable.
            if !text.is_empty() && from_s <= until.as_secs_f64() {
                faults.push(NetworkFault {
                    part: part_indexes[&*fault.place],
                    to: fault.to.as_deref().map(|place| part_indexes[place]),
                    text,
                    from_us: (from_s * 1e6).round() as i64,
                    until_us: (until_s * 1e6).round() as i64,
                });
            }
        }
        Ok(faults)
    }
}

/// The distinct types of the spans that have been encoded.
struct SpanTypes<'a> {
    part_indexes: BTreeMap<&'a str, usize>,
    types: IndexSet<SpanType>,
}

impl<'a> SpanTypes<'a> {
    fn new(parts: &'a [NetworkPart]) -> SpanTypes<'a> {
        let mut part_indexes = BTreeMap::new();
        for (index, part) in parts.iter().enumerate() {
            part_indexes.extend(part.places.iter().map(|place| (place.as_str(), index)));
        }
        SpanTypes {
            part_indexes,
            types: IndexSet::new(),
        }
    }

    fn index_of(&mut self, span: &TracedSpan) -> i64 {
        let [from, to] = span.route.ends().map(|place| self.part_indexes[&**place]);
        let (index, _) = self.types.insert_full(SpanType {
            kind: span.kind,
            label: span.label.to_string(),
            stage: span.stage.to_string(),
            from,
            to,
            is_round_trip: matches!(span.route, Route::RoundTrip(..)),
            is_retry: span.is_retry,
        });
        index as i64
    }
}

fn micros(time: ScenarioTime) -> i64 {
    time.as_micros() as i64
}
