//! Pipelined replication to one follower (Raft dissertation, section 10.2.2).
//!
//! By default, openraft waits for the response to an append before it sends the next, so a write waits for up to two
//! round trips. A pipeline of disjoint appends would need a transport that keeps their order. Here, each append instead
//! repeats the entries that are not yet acknowledged. It is therefore valid whatever happens to the earlier ones, and it
//! replaces one that is lost.

use super::type_config::{RpcResult, TypeConfig};
use futures_util::{Stream, StreamExt, future, stream};
use openraft::base::{BoxFuture, BoxStream};
use openraft::raft::{AppendEntriesRequest, AppendResult};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

/// The number of appends that may be in flight to one follower.
const MAX_IN_FLIGHT: usize = 2;

type Request = AppendEntriesRequest<TypeConfig>;

/// The results of consecutive appends. Each also covers the earlier ones.
pub type AppendResults<'a> = BoxStream<'a, RpcResult<AppendResult<TypeConfig>>>;

/// Implements `RaftNetworkV2::stream_append` with `send`, which performs one RPC. openraft drops the stream of results
/// after an error or a rejection.
pub fn pipeline<'a, F: Future<Output = RpcResult<AppendResult<TypeConfig>>> + Send + 'a>(
    requests: impl Stream<Item = Request> + Unpin + Send + 'a,
    send: impl Fn(Request) -> F + Send + 'a,
) -> BoxFuture<'a, RpcResult<AppendResults<'a>>> {
    let mut requests = requests.fuse();
    let mut unacknowledged: Option<Request> = None;
    let mut in_flight: Vec<Pin<Box<F>>> = Vec::new();

    let results = stream::poll_fn(move |context| {
        loop {
            if let Some(result) = take_newest_result(&mut in_flight, context) {
                // Later appends need not repeat what the follower has acknowledged.
                if let Ok(Ok(matched)) = &result
                    && let Some(request) = &mut unacknowledged
                {
                    request.entries.retain(|entry| Some(entry.log_id) > *matched);
                    request.prev_log_id = *matched;
                }
                return Poll::Ready(Some(result));
            }

            if in_flight.len() == MAX_IN_FLIGHT {
                return Poll::Pending;
            }
            let Some(next) = ready!(requests.poll_next_unpin(context)) else {
                return if in_flight.is_empty() {
                    Poll::Ready(None)
                } else {
                    Poll::Pending
                };
            };

            let request = match &mut unacknowledged {
                None => unacknowledged.insert(next),
                // As in the Raft paper, a new commit index is sent with the next entries or heartbeat.
                Some(_) if next.entries.is_empty() => continue,
                Some(request) => {
                    request.entries.extend(next.entries);
                    request.leader_commit = next.leader_commit;
                    request
                }
            };
            in_flight.push(Box::pin(send(request.clone())));
        }
    });

    Box::pin(future::ready(Ok(results.boxed())))
}

/// Removes the newest call that has completed and all older ones, and returns its result.
fn take_newest_result<F: Future>(calls: &mut Vec<Pin<Box<F>>>, context: &mut Context<'_>) -> Option<F::Output> {
    for index in (0..calls.len()).rev() {
        if let Poll::Ready(result) = calls[index].as_mut().poll(context) {
            calls.drain(..=index);
            return Some(result);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::type_config::{Entry, LogId, Vote};
    use futures_util::FutureExt;
    use openraft::entry::RaftEntry;
    use schism_core::host::lock;
    use std::ops::Range;
    use std::sync::Mutex;
    use tokio::sync::oneshot;

    fn log_id(index: u64) -> Option<LogId> {
        Some(openraft::testing::log_id::<TypeConfig>(1, 1.into(), index))
    }

    fn request(indexes: Range<u64>) -> Request {
        let prev_log_id = log_id(indexes.start - 1);
        let entries = indexes.filter_map(log_id).map(Entry::new_blank).collect();
        Request {
            vote: Vote::new_committed(1, 1.into()),
            prev_log_id,
            entries,
            leader_commit: prev_log_id,
        }
    }

    /// The log indexes in an append.
    #[derive(Debug, PartialEq)]
    struct SentAppend {
        previous: u64,
        entries: Vec<u64>,
        commit: u64,
    }

    fn append(previous: u64, entries: &[u64], commit: u64) -> SentAppend {
        SentAppend {
            previous,
            entries: entries.to_vec(),
            commit,
        }
    }

    #[test]
    fn append_repeats_unacknowledged_entries_and_its_response_replaces_earlier_ones() {
        let sent = Mutex::new(Vec::new());
        let responders = Mutex::new(Vec::new());
        let requests = stream::iter([1..3, 3..3, 3..4, 4..5, 5..6].map(request));
        let opened = pipeline(requests, |request: Request| {
            lock(&sent).push(SentAppend {
                previous: request.prev_log_id.unwrap().index,
                entries: request.entries.iter().map(|entry| entry.log_id.index).collect(),
                commit: request.leader_commit.unwrap().index,
            });

            let (responder, response) = oneshot::channel();
            lock(&responders).push(Some(responder));
            response.map(|matched| Ok(Ok(matched.unwrap())))
        });
        let mut results = opened.now_or_never().unwrap().unwrap();

        let take_sent = || std::mem::take(&mut *lock(&sent));
        let mut poll_matched = || {
            let polled = results.poll_next_unpin(&mut Context::from_waker(std::task::Waker::noop()));
            polled.map(|result| result.map(|result| result.unwrap().unwrap().unwrap().index))
        };
        let respond = |call: usize, index| lock(&responders)[call].take().unwrap().send(log_id(index)).is_ok();

        assert_eq!(poll_matched(), Poll::Pending);
        assert_eq!(take_sent(), [append(0, &[1, 2], 0), append(0, &[1, 2, 3], 2)]);

        assert!(respond(0, 2));
        assert_eq!(poll_matched(), Poll::Ready(Some(2)));
        assert_eq!(poll_matched(), Poll::Pending);
        assert_eq!(take_sent(), [append(2, &[3, 4], 3)]);

        // The response to the third call overtakes that to the second.
        assert!(respond(2, 4));
        assert_eq!(poll_matched(), Poll::Ready(Some(4)));
        assert_eq!(poll_matched(), Poll::Pending);
        assert!(!respond(1, 3), "a late response should be discarded");
        assert_eq!(take_sent(), [append(4, &[5], 4)]);

        assert!(respond(3, 5));
        assert_eq!(poll_matched(), Poll::Ready(Some(5)));
        assert_eq!(poll_matched(), Poll::Ready(None));
    }
}
