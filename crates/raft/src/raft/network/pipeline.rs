//! Sends appends to a follower without waiting for its answers, and returns the answers in order.

use std::collections::VecDeque;

use futures_util::stream::{BoxStream, FuturesOrdered, Stream, StreamExt, unfold};
use openraft::async_runtime::{Instant, Select3};
use openraft::errors::RPCError;
use openraft::raft::{AppendEntriesRequest, AppendResult};
use openraft::{AsyncRuntime, EntryPayload};

use super::bulk::{Bulk, payload_bytes};
use super::commit_notice::CommitNotice;
use super::{PeerClient, PendingOutcome, SentAppend};
use crate::raft::runtime::Now;
use crate::wire::AppendOutcome;
use crate::{LogId, Rt, TypeConfig};

/// The most appends in flight to one follower.
const APPENDS_MAX: usize = 8;

/// No further append is sent while this many bytes of entries are in flight. Its timeout would run
/// while it waits for a slow link, and forwarded commands would queue behind it.
const BYTES_MAX: usize = 256 << 10;

pub(super) type StreamAnswer = Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>;

/// Streams the answers to `requests`. The stream ends at the first failure; openraft then begins a
/// new stream after the last acknowledged entry.
pub(super) fn answers<S>(client: &mut PeerClient, requests: S) -> BoxStream<'_, StreamAnswer>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
{
    let pipeline = Pipeline {
        client,
        requests,
        has_requests: true,
        has_succeeded: false,
        in_flight: VecDeque::new(),
        outcomes: FuturesOrdered::new(),
        notice: CommitNotice::default(),
        bulk: Bulk::default(),
    };
    Box::pin(unfold(pipeline, |mut pipeline| async move {
        pipeline.next_answer().await.map(|answer| (answer, pipeline))
    }))
}

struct Pipeline<'a, S> {
    client: &'a mut PeerClient,
    requests: S,
    has_requests: bool,
    /// Until the first success, one append is in flight: the follower may be down or full.
    has_succeeded: bool,
    /// Oldest first, in the order of `outcomes`.
    in_flight: VecDeque<InFlight>,
    outcomes: FuturesOrdered<PendingOutcome>,
    notice: CommitNotice,
    bulk: Bulk,
}

/// What precedes the next request.
enum Wait {
    Nothing,
    /// An entry after this one. openraft creates a request for each new commit index, but the next entries carry that
    /// too.
    Entries(Option<LogId>),
    /// The same, or this time, or a peer that begins to wait.
    EntriesUntil(Option<LogId>, Now),
    /// This time, or a peer that begins to wait.
    Until(Now),
}

struct InFlight {
    sent: SentAppend,
    at: Now,
    bytes: usize,
    /// True if it was sent before the previous append was answered.
    is_pipelined: bool,
}

impl<S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin> Pipeline<'_, S> {
    async fn next_answer(&mut self) -> Option<StreamAnswer> {
        loop {
            let can_send = self.can_send();
            // Before the decision, so that no peer is missed that begins to wait after it.
            let peer_waits = self.client.network.waiting_peers.added();
            let wait = Self::wait(self.client, &mut self.bulk, &self.notice, self.in_flight.back());
            let own_log = &self.client.network.own_log;
            let requests = &mut self.requests;
            // None if the wait must be decided again.
            let request = async move {
                match wait {
                    Wait::Nothing => {}
                    Wait::Entries(last) => own_log.grown_beyond(last).await,
                    Wait::EntriesUntil(last, until) => {
                        let grown = own_log.grown_beyond(last);
                        let ended = Rt::select3(grown, Rt::sleep_until(until), peer_waits).await;
                        if !matches!(ended, Select3::First(())) {
                            return None;
                        }
                    }
                    Wait::Until(until) => {
                        Rt::select2(Rt::sleep_until(until), peer_waits).await;
                        return None;
                    }
                }
                Some(requests.next().await)
            };
            let outcome = tokio::select! {
                biased;
                Some(outcome) = self.outcomes.next() => outcome,
                request = request, if can_send => {
                    match request {
                        Some(Some(request)) => self.send(request),
                        Some(None) => self.has_requests = false,
                        None => {}
                    }
                    continue;
                }
                else => return None,
            };
            return self.answer(outcome);
        }
    }

    fn wait(
        client: &PeerClient,
        bulk: &mut Bulk,
        notice: &CommitNotice,
        newest: Option<&InFlight>,
    ) -> Wait {
        let now = Now::now();
        let is_bulk = bulk.is_on(client, now);
        if let Some(until) = bulk.pause(is_bulk, &client.network.own_log, now) {
            return Wait::Until(until);
        }
        if let Some(newest) = newest {
            return Wait::Entries(newest.sent.last);
        }
        if client.network.waiting_peers.contains(client.id, now) {
            return Wait::Nothing;
        }
        let bulk_delay = if is_bulk { bulk.notice_delay(now) } else { None };
        match bulk_delay.or_else(|| notice.delay(now)) {
            Some((last, until)) => Wait::EntriesUntil(last, until),
            None => Wait::Nothing,
        }
    }

    fn can_send(&self) -> bool {
        let bytes: usize = self.in_flight.iter().map(|append| append.bytes).sum();
        let appends_max = if self.has_succeeded { APPENDS_MAX } else { 1 };
        self.has_requests && self.in_flight.len() < appends_max && bytes < BYTES_MAX
    }

    fn send(&mut self, mut request: AppendEntriesRequest<TypeConfig>) {
        if request.entries.iter().any(|entry| matches!(entry.payload, EntryPayload::Membership(_)))
        {
            self.client.network.waiting_peers.add_all();
        }
        let at = Now::now();
        let is_bulk = self.bulk.is_on(self.client, at);
        self.bulk.prepare(&mut request, is_bulk, at);
        let bytes = request.entries.iter().map(payload_bytes);
        let sent = SentAppend::of(&request);
        let is_pipelined = !self.in_flight.is_empty();
        if sent.has_entries() {
            self.notice.entries_sent(is_pipelined, at);
        }
        self.in_flight.push_back(InFlight { sent, at, bytes: bytes.sum(), is_pipelined });
        // A pipelined append waits for two syncs at the follower: the running sync and its own.
        let timeout = self.client.append_timeout() * if is_pipelined { 2 } else { 1 };
        self.outcomes.push_back(self.client.send_append(&request, timeout));
    }

    /// The answer to the oldest append; none if the stream must end without one.
    fn answer(
        &mut self,
        outcome: Result<AppendOutcome, RPCError<TypeConfig>>,
    ) -> Option<StreamAnswer> {
        let InFlight { sent, at, is_pipelined, .. } = self.in_flight.pop_front()?;
        match &outcome {
            Err(RPCError::Timeout(_)) => self.client.append_timeout.expired(),
            Ok(_) if sent.has_entries() => {
                let now = Now::now();
                self.client.append_timeout.answered(now - at);
                self.notice.entries_stored(sent.last, now);
            }
            _ => {}
        }
        if let Ok(AppendOutcome::Stored { has_readers }) = &outcome {
            let now = Now::now();
            if *has_readers {
                self.bulk.readers_reported(now);
            }
            if sent.has_entries() {
                self.bulk.entries_stored(self.client, sent.last, now);
            }
        }
        // Appends that wait for room in the follower's queue may overtake each other. Their conflict
        // would be reported as lost entries. A real conflict recurs in the next stream.
        let is_conflict = matches!(&outcome, Ok(AppendOutcome::Conflict { .. }));
        if is_conflict && is_pipelined {
            return None;
        }
        let answer = outcome.and_then(|outcome| self.client.check_outcome(&sent, outcome));
        self.has_succeeded = matches!(answer, Ok(Ok(_)));
        if !self.has_succeeded {
            self.has_requests = false;
            self.in_flight.clear();
            self.outcomes = FuturesOrdered::new();
        }
        Some(answer)
    }
}
