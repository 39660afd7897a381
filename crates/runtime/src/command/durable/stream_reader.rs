use std::sync::Arc;
use std::time::Duration;

use catga_core::{
    AggregateSlice, AggregateState, AggregateType, AttemptId, Condition, EventIdentity, Fault,
    IndexName, Offset, SnapshotCodec, Source, Staged, StagedPerson, StreamName, StreamSlice,
};
use catga_host::BoxFuture;
use catga_journal::failpoints::Failpoint;
use parking_lot::{Mutex, MutexGuard};

use super::conflict::Conflict;
use crate::command::admission::AdmittedCommand;
use crate::command::forward::OnConflict;
use crate::command::streams::Streams;
use crate::command::streams::queues::{EffectDecision, StreamPermit, UndecidedEffect};
use crate::command::streams::tag_turn::TagTurn;

/// Reads streams for one attempt at a command, in the order of the commands on each stream.
///
/// The attempt waits for one permit at most. For other streams it takes a permit only if that is free, so that
/// commands cannot deadlock.
pub(super) struct StreamReader {
    streams: Arc<Streams>,
    /// The deadline of the command.
    until: Duration,
    /// False if the attempt must start from recorded effects only.
    may_run_ahead: bool,
    /// False if the queues are at the leader.
    queues_up: bool,
    used: Mutex<UsedStreams>,
}

#[derive(Default)]
struct UsedStreams {
    permits: Vec<StreamPermit>,
    /// The undecided effects from whose states the attempt started.
    started_from: Vec<UndecidedEffect>,
    tag: Option<Box<TagTurn>>,
}

impl StreamReader {
    /// A reader for the first attempt at a command.
    pub(super) fn new(streams: Arc<Streams>, call: &AdmittedCommand<'_>) -> Self {
        let on_conflict = call.orderer.as_ref().map(|orderer| orderer.on_conflict);
        Self {
            streams,
            until: call.until,
            // The leader gives each effect of another node a new attempt id, which no condition can name.
            may_run_ahead: on_conflict.is_none(),
            queues_up: on_conflict != Some(OnConflict::ToLeader),
            used: Mutex::default(),
        }
    }

    /// A reader for an attempt after `conflict`, once it is the command's turn.
    pub(super) async fn after_conflict(
        streams: Arc<Streams>,
        until: Duration,
        conflict: &Conflict,
    ) -> Self {
        let mut used = UsedStreams::default();
        if let Some(tag) = &conflict.tag {
            used.tag = TagTurn::wait(&streams, tag, until).await;
        }
        used.permits.extend(streams.wait_for_stream(conflict.stream.as_ref(), until).await);
        Self { streams, until, may_run_ahead: false, queues_up: true, used: Mutex::new(used) }
    }

    /// The index of a condition of `staged` on a tag whose queue the command must join. A first attempt that overtook
    /// the queue would make its commands lose again.
    pub(super) fn must_queue(&self, staged: &Staged) -> Option<usize> {
        if let Some(turn) = &mut self.used().tag {
            turn.keep_for(staged);
        }
        self.may_run_ahead.then(|| TagTurn::overtaken_by(&self.streams, staged))?
    }

    /// True if the attempt started from undecided effects.
    pub(super) fn ran_ahead(&self) -> bool {
        !self.used().started_from.is_empty()
    }

    /// Releases the permits and waits for the verdicts on the effects from which the attempt started. True if all were
    /// recorded, so the handler saw valid state.
    pub(super) async fn start_counted(&self) -> bool {
        let UsedStreams { permits, started_from, tag } = std::mem::take(&mut *self.used());
        drop((permits, tag));
        if Failpoint::UndecidedStateAnswered.is_active() {
            return true;
        }
        started_from.is_empty() || Box::pin(self.have_counted(started_from)).await
    }

    async fn have_counted(&self, effects: Vec<UndecidedEffect>) -> bool {
        for effect in effects {
            if !self.streams.has_counted(&effect, self.until).await {
                return false;
            }
        }
        true
    }

    /// The streams that `staged` changes and whose permits the attempt holds.
    pub(super) fn changed(&self, staged: &Staged) -> Vec<StreamName> {
        let used = self.used();
        let streams = used.permits.iter().map(StreamPermit::stream);
        streams.filter(|stream| staged.changes(stream)).cloned().collect()
    }

    /// Releases the permits after the effect of `attempt` is proposed. The effect appends to the streams `changed` and
    /// results in `states`.
    pub(super) fn pass_on(
        &self,
        attempt: AttemptId,
        changed: Vec<StreamName>,
        states: Vec<(StreamName, AggregateState)>,
    ) -> Option<EffectDecision> {
        let mut used = self.used();
        if let Some(turn) = &mut used.tag {
            turn.pass_on(attempt);
        }
        let permits = std::mem::take(&mut used.permits);
        drop(used);
        let decision = (!changed.is_empty())
            .then(|| EffectDecision::announce(&self.streams.queues, attempt, changed, states));
        drop(permits);
        decision
    }

    /// Takes the permit of `stream`, and waits for it if the attempt has no other. Returns the last effect on the
    /// stream, unless it is decided.
    async fn enter(&self, stream: &StreamName) -> Option<UndecidedEffect> {
        if !self.queues_up {
            return None;
        }
        let queues = &self.streams.queues;
        let has_permit = {
            let used = self.used();
            // A transaction reads each stream once, so only the permit from a conflict can be held already.
            if let Some(own) = used.permits.first().filter(|permit| permit.stream() == stream) {
                return own.undecided();
            }
            !used.permits.is_empty()
        };
        let permit = match has_permit {
            true => queues.try_get(stream),
            false => queues.wait(stream, &self.streams.node).await,
        }?;
        let undecided = permit.undecided();
        self.used().permits.push(permit);
        undecided
    }

    fn used(&self) -> MutexGuard<'_, UsedStreams> {
        self.used.lock()
    }
}

impl Source for StreamReader {
    fn read_stream<'a>(
        &'a self,
        stream: &'a StreamName,
    ) -> BoxFuture<'a, Result<StreamSlice, Fault>> {
        self.streams.read_stream(stream)
    }

    fn read_aggregate<'a>(
        &'a self,
        stream: &'a StreamName,
        aggregate: AggregateType,
    ) -> BoxFuture<'a, Result<AggregateSlice, Fault>> {
        Box::pin(async move {
            if let Some(effect) = self.enter(stream).await {
                match &effect.state {
                    Some(state) if self.may_run_ahead && state.is(aggregate.id) => {
                        let state = state.clone();
                        self.used().started_from.push(effect);
                        return Ok(AggregateSlice {
                            state: Some(state),
                            ..AggregateSlice::default()
                        });
                    }
                    _ => self.streams.wait_for_decision(&effect, stream, self.until).await,
                }
            }
            self.streams.read_aggregate(stream, aggregate).await
        })
    }

    fn read_next<'a>(
        &'a self,
        stream: &'a StreamName,
        after: Offset,
    ) -> BoxFuture<'a, Result<AggregateSlice, Fault>> {
        self.streams.read_next(stream, after)
    }

    fn offer_snapshot(&self, stream: &StreamName, state: AggregateState, codec: SnapshotCodec) {
        self.streams.offer_snapshot(stream, state, codec);
    }

    fn note_appended(&self, event: EventIdentity) {
        self.streams.note_appended(event);
    }

    fn cache_state(&self, stream: &StreamName, state: AggregateState) {
        self.streams.cache_state(stream, state);
    }

    fn note_person(&self, id: &str, rust_name: &'static str) {
        self.streams.note_person(id, rust_name);
    }

    fn check_tenant<'a>(
        &'a self,
        stream: &'a StreamName,
        tenant: &'a str,
    ) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(async move {
            if self.streams.tenants.admit(stream, Some(tenant)).await?.is_none() {
                return Ok(());
            }
            // The state came from an undecided effect, and the journal does not know the tenant yet.
            let effect = self.used().started_from.last().cloned();
            if let Some(effect) = effect {
                self.streams.wait_for_decision(&effect, stream, self.until).await;
            }
            self.streams.check_tenant(stream, tenant).await
        })
    }

    fn use_index(&self, index: IndexName) -> BoxFuture<'_, Result<Option<Condition>, Fault>> {
        self.streams.use_index(index)
    }

    fn person<'a>(&'a self, id: &'a Arc<str>) -> BoxFuture<'a, Result<StagedPerson, Fault>> {
        self.streams.person(id)
    }

    fn lease<'a>(&'a self, name: &'a str, token: u64) -> BoxFuture<'a, Result<Condition, Fault>> {
        self.streams.lease(name, token)
    }
}
