//! Recognizes a write that seems to be lost only because an earlier one took effect a second time.

use super::{format_acknowledger, format_observation, write_and_proof};
use crate::history::{History, Operation, OperationStatus};
use crate::{Certificate, CheckName, Finding, OperationNames, Seconds, Violation};
use schism_trace::kv::Op;
use schism_trace::{EventKind, Trace};

/// Returns the violation of linearizability that explains `lost_write`, if a put took effect twice. Its first operation is
/// that put.
///
/// The put must still have been in progress when the lost write began. One process must have had the lost write and then
/// the value of the put, because a restart or another node could also have an old value.
pub fn explain_by_repeated_write(
    lost_write: &Violation,
    history: &History,
    trace: &Trace,
    names: OperationNames,
) -> Option<Violation> {
    let (overwrite, read) = write_and_proof(lost_write, history)?;
    let on_key = || history.operations.iter().filter(|other| other.key() == read.key());
    let node_of = |operation: &Operation| operation.acknowledger().map(|by| by.node);

    let value = read.observed_value()??;
    let repeated = on_key().find(|put| put.op == Op::Put { key: read.key(), value })?;
    if repeated.status == OperationStatus::Fail || repeated.end <= overwrite.start {
        return None;
    }

    let node = node_of(read)?;
    let shows_overwrite =
        |other: &&Operation| other.id == overwrite.id || other.observed_value() == Some(overwrite.op.written_value());
    let sighting = on_key()
        .filter(shows_overwrite)
        .rfind(|other| node_of(other) == Some(node) && other.end >= overwrite.start && other.end < read.start)?;

    let mut crashes = trace.events.iter().filter(|event| event.kind == EventKind::Crash);
    if crashes.any(|crash| crash.host == node && (sighting.start..=read.end).contains(&crash.time)) {
        return None;
    }

    let finding = RepeatedWrite {
        repeated: repeated.clone(),
        overwrite: overwrite.clone(),
        read: read.clone(),
        names,
    };
    let certificate = Certificate {
        finding: finding.into(),
        operations: vec![repeated.id, overwrite.id, read.id],
        nodes: vec![node],
        at: Some(read.end),
        ..Certificate::default()
    };
    Some(Violation {
        check: CheckName::Linearizability,
        certificate,
    })
}

/// A put, a write that replaced its value, and an operation that found that value again.
#[derive(Debug, thiserror::Error)]
#[error(
    "client {}'s {}, sent at {}, took effect twice: client {}'s {} had overwritten it by {}, and client {} {} again{} at {}",
    .repeated.client,
    .names.format(.repeated.op),
    Seconds(.repeated.start),
    .overwrite.client,
    .names.format(.overwrite.op),
    Seconds(.overwrite.end),
    .read.client,
    format_observation(.read),
    format_acknowledger(.read, "at"),
    Seconds(.read.end)
)]
struct RepeatedWrite {
    repeated: Operation,
    overwrite: Operation,
    read: Operation,
    names: OperationNames,
}

impl Finding for RepeatedWrite {
    fn symptom(&self) -> String {
        "a write takes effect twice".to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Acknowledger;
    use crate::lost_write;
    use schism_trace::HostId;
    use schism_trace::kv::{Key, Response};
    use schism_trace::time::ScenarioTime;
    use std::ops::Range;

    const KEY: Key = Key(0);

    fn served(id: u32, op: Op, outcome: Response, node: u16, ms: Range<u64>) -> Operation {
        let node = HostId(node);
        let by = Some(Acknowledger { node, term: 0 });
        let interval = ScenarioTime::from_millis(ms.start)..ScenarioTime::from_millis(ms.end);
        Operation::new(id, op, interval, OperationStatus::Ok { outcome, by })
    }

    /// Explains a history in which n1 returns 1 and acknowledges 2, and `reader` returns 1 again.
    fn explain(first_put_end_ms: u64, reader: u16, events: &[(u64, u16, EventKind)]) -> Option<String> {
        let put = |value| Op::Put { key: KEY, value };
        let get = Op::Get { key: KEY };
        let history = History {
            operations: vec![
                served(0, put(1), Response::Done, 1, 0..first_put_end_ms),
                served(1, get, Response::Value(Some(1)), 1, 10..20),
                served(2, put(2), Response::Done, 1, 30..40),
                served(3, get, Response::Value(Some(1)), reader, 60..70),
            ],
        };
        let trace = crate::test_trace_in(ScenarioTime::from_millis, 2, events.iter().copied());

        let names = OperationNames::PutGet;
        let [lost] = &lost_write::check(&history, names)[..] else {
            panic!("one write should seem to be lost");
        };
        explain_by_repeated_write(lost, &history, &trace, names).map(|violation| violation.certificate.to_string())
    }

    #[test]
    fn slow_put_whose_value_returns_took_effect_twice() {
        assert_eq!(
            explain(90, 1, &[]).unwrap(),
            "client 0's put k0=1, sent at 0.000 s, took effect twice: client 2's put k0=2 had overwritten it by 0.040 s, \
             and client 3 read 1 again at n1 at 0.070 s"
        );
    }

    #[test]
    fn rollback_is_not_a_repeated_write() {
        assert_eq!(explain(25, 1, &[]), None, "the put had completed");
        assert_eq!(explain(90, 2, &[]), None, "n2 may never have had the later write");
        assert_eq!(explain(90, 1, &[(50, 1, EventKind::Crash)]), None, "n1 has restarted");
    }
}
