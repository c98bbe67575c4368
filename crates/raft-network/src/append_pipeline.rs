//! Pipelined replication to one follower (Raft dissertation, section 10.2.2).
//!
//! By default, openraft waits for the response to an append before it sends the next, so a write waits for up to two
//! round trips. A pipeline of disjoint appends would need a transport that keeps their order. Here, each append instead
//! repeats the entries that are not yet acknowledged. It is therefore valid whatever happens to the earlier ones, and it
//! replaces one that is lost.

use crate::SupportedTypeConfig;
use futures_util::{Stream, StreamExt, future, stream};
use openraft::OptionalSend;
use openraft::base::{BoxFuture, BoxStream};
use openraft::entry::RaftEntry;
use openraft::errors::RPCError;
use openraft::raft::{AppendEntriesRequest, AppendResult};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

/// The number of appends that may be in flight to one follower.
const MAX_IN_FLIGHT: usize = 2;

/// The result of an RPC: the peer's response or an error.
pub(crate) type RpcResult<C, T> = Result<T, RPCError<C>>;

/// The results of consecutive appends. Each also covers the earlier ones.
pub(crate) type AppendResults<'a, C> = BoxStream<'a, RpcResult<C, AppendResult<C>>>;

/// Implements `RaftNetworkV2::stream_append` with `send`, which performs one RPC. openraft drops the stream of results
/// after an error or a rejection.
pub(crate) fn pipeline<
    'a,
    C: SupportedTypeConfig,
    F: Future<Output = RpcResult<C, AppendResult<C>>> + OptionalSend + 'a,
>(
    requests: impl Stream<Item = AppendEntriesRequest<C>> + Unpin + OptionalSend + 'a,
    send: impl Fn(AppendEntriesRequest<C>) -> F + OptionalSend + 'a,
) -> BoxFuture<'a, RpcResult<C, AppendResults<'a, C>>> {
    let mut requests = requests.fuse();
    let mut unacknowledged = Unacknowledged { merged: None };
    let mut in_flight: Vec<Pin<Box<F>>> = Vec::new();

    let results = stream::poll_fn(move |context| {
        loop {
            if let Some(result) = take_newest_result(&mut in_flight, context) {
                unacknowledged.on_result(&result);
                return Poll::Ready(Some(result));
            }

            if in_flight.len() == MAX_IN_FLIGHT {
                return Poll::Pending;
            }
            let Some(next) = ready!(requests.poll_next_unpin(context)) else {
                // There are no more requests. The results end once no call is in flight.
                return if in_flight.is_empty() {
                    Poll::Ready(None)
                } else {
                    Poll::Pending
                };
            };

            if let Some(request) = unacknowledged.add(next) {
                in_flight.push(Box::pin(send(request)));
            }
        }
    });

    let results: AppendResults<'a, C> = Box::pin(results);
    Box::pin(future::ready(Ok(results)))
}

/// All requests so far, merged into one and without the acknowledged entries.
struct Unacknowledged<C: SupportedTypeConfig> {
    merged: Option<AppendEntriesRequest<C>>,
}

impl<C: SupportedTypeConfig> Unacknowledged<C> {
    /// Adds the `next` request. Returns the merged request if it should be sent now.
    fn add(&mut self, next: AppendEntriesRequest<C>) -> Option<AppendEntriesRequest<C>> {
        match &mut self.merged {
            None => self.merged = Some(next),
            // As in the Raft paper, a new commit index is sent with the next entries or heartbeat.
            Some(_) if next.entries.is_empty() => return None,
            Some(request) => {
                request.entries.extend(next.entries);
                request.leader_commit = next.leader_commit;
            }
        }
        self.merged.clone()
    }

    /// Removes the entries that `result` acknowledges, which later appends need not repeat.
    fn on_result(&mut self, result: &RpcResult<C, AppendResult<C>>) {
        if let Ok(Ok(matched)) = result
            && let Some(request) = &mut self.merged
        {
            request.entries.retain(|entry| Some(entry.log_id()) > *matched);
            request.prev_log_id.clone_from(matched);
        }
    }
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
    use crate::lock;
    use futures_util::FutureExt;
    use openraft::Vote;
    use openraft::type_config::alias::{EntryOf, LogIdOf};
    use std::collections::BTreeMap;
    use std::ops::Range;
    use std::sync::Mutex;
    use tokio::sync::oneshot;

    openraft::declare_raft_types!(TypeConfig: AsyncRuntime = openraft_rt_tokio::TokioRuntime);

    type Entry = EntryOf<TypeConfig>;
    type LogId = LogIdOf<TypeConfig>;
    type Request = AppendEntriesRequest<TypeConfig>;

    fn log_id(index: u64) -> Option<LogId> {
        Some(openraft::testing::log_id::<TypeConfig>(1, 1, index))
    }

    fn request(indexes: Range<u64>) -> Request {
        let prev_log_id = log_id(indexes.start - 1);
        let entries = indexes.filter_map(log_id).map(Entry::new_blank).collect();
        Request {
            vote: Vote::new_committed(1, 1),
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

    /// A follower that records the appends that it gets, and responds when the test says so.
    #[derive(Default)]
    struct Follower {
        received: Mutex<Vec<SentAppend>>,
        /// The unanswered appends, by the index of their last entry.
        responders: Mutex<BTreeMap<u64, oneshot::Sender<Option<LogId>>>>,
    }

    impl Follower {
        /// Opens a pipeline that sends `requests` to this follower.
        fn open_pipeline(&self, requests: Vec<Request>) -> AppendResults<'_, TypeConfig> {
            let opened = pipeline(stream::iter(requests), move |request: Request| {
                lock(&self.received).push(SentAppend {
                    previous: request.prev_log_id.unwrap().index,
                    entries: request.entries.iter().map(|entry| entry.log_id.index).collect(),
                    commit: request.leader_commit.unwrap().index,
                });

                let (responder, response) = oneshot::channel();
                let last_index = request.entries.last().unwrap().log_id.index;
                lock(&self.responders).insert(last_index, responder);
                response.map(|matched| Ok(Ok(matched.unwrap())))
            });
            opened.now_or_never().unwrap().unwrap()
        }

        fn take_received(&self) -> Vec<SentAppend> {
            std::mem::take(&mut *lock(&self.received))
        }

        /// Acknowledges the append that ends at `index`. Returns whether the pipeline still waits for it.
        fn acknowledge_up_to(&self, index: u64) -> bool {
            let responder = lock(&self.responders).remove(&index).unwrap();
            responder.send(log_id(index)).is_ok()
        }
    }

    /// Lets the pipeline run, and returns the next index that it reports as matched.
    fn poll_matched(results: &mut AppendResults<'_, TypeConfig>) -> Poll<Option<u64>> {
        let polled = results.poll_next_unpin(&mut Context::from_waker(std::task::Waker::noop()));
        polled.map(|result| result.map(|result| result.unwrap().unwrap().unwrap().index))
    }

    #[test]
    fn append_repeats_unacknowledged_entries_and_its_response_replaces_earlier_ones() {
        // Each request has a range of entries, and commits all entries before that range.
        let requests = [1..3, 3..3, 3..4, 4..5, 5..6].map(request);
        let follower = Follower::default();
        let mut results = follower.open_pipeline(requests.into());

        // Two appends may be in flight, and the request without entries is skipped.
        assert_eq!(poll_matched(&mut results), Poll::Pending);
        let first = SentAppend {
            previous: 0,
            entries: vec![1, 2],
            commit: 0,
        };
        let second = SentAppend {
            previous: 0,
            entries: vec![1, 2, 3],
            commit: 2,
        };
        assert_eq!(follower.take_received(), [first, second]);

        // The first response makes room for a third append, which omits the acknowledged entries.
        assert!(follower.acknowledge_up_to(2));
        assert_eq!(poll_matched(&mut results), Poll::Ready(Some(2)));
        assert_eq!(poll_matched(&mut results), Poll::Pending);
        let third = SentAppend {
            previous: 2,
            entries: vec![3, 4],
            commit: 3,
        };
        assert_eq!(follower.take_received(), [third]);

        // The response to the third append overtakes that to the second.
        assert!(follower.acknowledge_up_to(4));
        assert_eq!(poll_matched(&mut results), Poll::Ready(Some(4)));
        assert_eq!(poll_matched(&mut results), Poll::Pending);
        assert!(!follower.acknowledge_up_to(3), "a late response should be discarded");
        let fourth = SentAppend {
            previous: 4,
            entries: vec![5],
            commit: 4,
        };
        assert_eq!(follower.take_received(), [fourth]);

        assert!(follower.acknowledge_up_to(5));
        assert_eq!(poll_matched(&mut results), Poll::Ready(Some(5)));
        assert_eq!(poll_matched(&mut results), Poll::Ready(None));
    }
}
