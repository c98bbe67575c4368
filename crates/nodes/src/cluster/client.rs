//! The clients' side: an operation becomes a message to a node, and the answer what the client learned. The numbers of
//! errors are Maelstrom's (its `doc/protocol.md`).

use super::Shared;
use super::answer::{Envelope, Head};
use super::child::short;
use super::mail::{Asked, Outgoing, Reply as Answered};
use super::workload::{Asking, Exchange, Workload, field};
use schism::host::lock;
use schism::kv::Response;
use schism::systems::protocol::Reply;
use schism::systems::{Attempt, Attempted};
use schism::trace::{AttemptId, HostId, MessageKind};
use serde_json::Value;
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use tokio::sync::oneshot;

/// The numbers of errors after which an operation has not taken effect and will not.
const DEFINITE: [u64; 9] = [1, 10, 11, 12, 14, 20, 21, 22, 30];
/// Of these: it cannot be served now, or not by this node. Another attempt may be.
const AGAIN: [u64; 4] = [1, 11, 14, 30];

/// What is known of the operations of a run.
pub(crate) struct Requests {
    workload: Arc<dyn Workload>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The last message number of each client.
    numbers: BTreeMap<u32, u64>,
    /// By operation.
    exchanges: BTreeMap<u32, Exchange>,
}

impl Requests {
    /// Nothing has been asked yet.
    pub(crate) fn new(workload: Arc<dyn Workload>) -> Requests {
        Requests { workload, state: Mutex::default() }
    }

    /// What is asked.
    pub(crate) fn workload(&self) -> &dyn Workload {
        &*self.workload
    }

    /// Whether an operation may be carried out twice.
    pub(crate) fn may_repeat(&self, operation: u32) -> bool {
        lock(&self.state).exchanges.get(&operation).is_some_and(|said| self.workload.may_repeat(&said.request))
    }

    /// See [`super::NodesCluster::exchanges`].
    pub(crate) fn exchanges(&self) -> BTreeMap<u32, Exchange> {
        lock(&self.state).exchanges.clone()
    }

    /// One attempt: a message to the node, and the answer to it, if one comes in time.
    pub(crate) async fn attempt(&self, cluster: &Shared, attempt: Attempt<'_>) -> Attempted {
        let Attempt { client, node, command, by, operation, number, timeout } = attempt;
        let asking = Asking { client: by, operation, op: command.op };
        let (msg_id, mut body) = self.begin(asking);
        let fabric = client.fabric();
        if fabric.is_down(node) && fabric.is_open(client.id(), node) && fabric.is_open(node, client.id()) {
            // No process listens there: the client's connection is refused.
            tokio::time::sleep(fabric.round_trip(client.id(), node).min(timeout)).await;
            return Reply::Refused { hint: None }.into();
        }
        let (name, place) = (format!("c{by}"), AttemptId { operation, attempt: number });
        let (answer, waiting) = oneshot::channel();
        let (tag, key) = (command.tag, command.op.key());
        cluster.mail.ask(&name, msg_id, Asked { attempt: place, client: client.id(), tag, key, answer: Some(answer) });
        body["msg_id"] = msg_id.into();
        body["op"] = operation.into();
        let kind = body["type"].as_str().unwrap_or_default().to_owned();
        let head = Head { kind, msg_id: Some(msg_id), in_reply_to: None };
        let body = RawValue::from_string(body.to_string()).expect("a value is JSON");
        let envelope = Envelope { src: name, dest: fabric.name(node).to_owned(), body, head };
        let class = MessageKind::Request;
        let sending = Outgoing { envelope, class, cause: None, place: Some(place.number()), term: 0 };
        cluster.mail.send(fabric, client.id(), node, sending);
        let Ok(Ok(Answered { envelope, by, term })) = tokio::time::timeout(timeout, waiting).await else {
            return Reply::Unknown.into();
        };
        match self.read(asking, by, &envelope) {
            Ok(Learned::Answer(outcome)) => {
                let hash = schism::rng::hash_bytes(0, envelope.body.get().as_bytes());
                Attempted { reply: Reply::Ok { outcome, acknowledged_by: by, term }, hash }
            }
            Ok(Learned::Again(hint)) => {
                let hint = hint.and_then(|name| fabric.host(&name)).filter(|host| fabric.is_node(*host));
                Reply::Refused { hint }.into()
            }
            Ok(Learned::Failed) => Reply::Failed.into(),
            Ok(Learned::Nothing) => Reply::Unknown.into(),
            Err(why) => {
                let said = format!(
                    "`{}` answered {}'s `{}` with a message that {why}: `{}`",
                    cluster.program.words.join(" "),
                    envelope.dest,
                    command.op,
                    short(envelope.body.get())
                );
                fabric.panicked(by, said);
                Reply::Unknown.into()
            }
        }
    }

    /// Notes an attempt, gives it a number, and says what is asked: the same in every attempt.
    fn begin(&self, asking: Asking) -> (u64, Value) {
        let mut state = lock(&self.state);
        let number = state.numbers.entry(asking.client).or_default();
        *number += 1;
        let number = *number;
        let said = state.exchanges.entry(asking.operation);
        let said = said.or_insert_with(|| Exchange { request: self.workload.request(asking), answer: None });
        (number, said.request.clone())
    }

    /// What an answer means; an error says why it means nothing.
    fn read(&self, asking: Asking, by: HostId, envelope: &Envelope) -> Result<Learned, String> {
        let (kind, text) = (envelope.head.kind.as_str(), envelope.body.get());
        let body: Value = serde_json::from_str(text).map_err(|error| error.to_string())?;
        let mut state = lock(&self.state);
        let said = state.exchanges.get_mut(&asking.operation).ok_or("answers what was not asked")?;
        if kind == "error" {
            let code: u64 = field(&body, "code")?;
            return match self.workload.error(asking, code, &body)? {
                Some(response) => Ok(Learned::Answer(response)),
                None if AGAIN.contains(&code) => Ok(Learned::Again(body["leader"].as_str().map(str::to_owned))),
                None if DEFINITE.contains(&code) => Ok(Learned::Failed),
                None => Ok(Learned::Nothing),
            };
        }
        let asked = said.request["type"].as_str().unwrap_or_default();
        if kind.strip_suffix("_ok") != Some(asked) {
            return Err(format!("is neither `{asked}_ok` nor `error`"));
        }
        let response = self.workload.answer(asking, &said.request, &body)?;
        said.answer = Some((by, text.into()));
        Ok(Learned::Answer(response))
    }
}

/// What a client has learned from an answer.
#[derive(Debug, PartialEq)]
enum Learned {
    /// It is done, or was answered.
    Answer(Response),
    /// It is not done, and another attempt may succeed; maybe at this node.
    Again(Option<String>),
    /// It is definitely not done, and asking again is of no use.
    Failed,
    /// It may have been done, or may yet be.
    Nothing,
}

#[cfg(test)]
mod tests {
    use super::super::store::Store;
    use super::*;
    use schism::kv::{Key, Op};

    #[test]
    fn errors_are_definite_or_not_as_maelstrom_has_it() {
        let requests = Requests::new(Arc::new(Store));
        let asking = Asking { client: 1, operation: 5, op: Op::Put { key: Key(3), value: 1 } };
        assert_eq!(requests.begin(asking).0, 1);
        let told = |body: &str| {
            let head: Head = serde_json::from_str(body).unwrap();
            let body = RawValue::from_string(body.to_owned()).unwrap();
            requests.read(asking, HostId(1), &Envelope { src: "n1".into(), dest: "c1".into(), body, head })
        };
        let error = |code: u64| told(&format!(r#"{{"type":"error","code":{code}}}"#)).unwrap();
        assert!([10, 12, 20, 21].iter().all(|code| error(*code) == Learned::Failed));
        assert!([1, 11, 14, 30].iter().all(|code| error(*code) == Learned::Again(None)));
        assert!([0, 13, 1000].iter().all(|code| error(*code) == Learned::Nothing));
        let hint = told(r#"{"type":"error","code":11,"leader":"n2"}"#).unwrap();
        assert_eq!(hint, Learned::Again(Some("n2".to_owned())));
        assert!(told(r#"{"type":"error","text":"no"}"#).unwrap_err().contains("no `code`"));
        assert!(told(r#"{"type":"read_ok","value":1}"#).unwrap_err().contains("neither `write_ok` nor `error`"));
        assert_eq!(told(r#"{"type":"write_ok"}"#), Ok(Learned::Answer(Response::Done)));
        assert_eq!(requests.exchanges()[&5].answer, Some((HostId(1), r#"{"type":"write_ok"}"#.into())));
    }
}
