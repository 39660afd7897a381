//! Loads streams for one attempt at a command, and keeps the attempt's place in the queues of those streams.
//!
//! The commands on one stream take turns: only one at a time holds the stream's *permit* (see
//! [`queues`](crate::command::streams::queues)). A first attempt may *run ahead*: it starts from the state after the
//! previous command's effect, although that effect has no verdict yet. For example, ten deposits to one account then
//! need not wait for ten syncs of the log, one after the other.
//!
//! Commands also take turns at a *tag*: a label on events, which a handler passes to `tx.require`. A tag gets a queue
//! only after a conflict on it.

use std::any::TypeId;
use std::sync::Arc;
use std::time::Duration;

use catga_host::BoxFuture;
use catga_journal::failpoints::Failpoint;
use catga_vocabulary::{
    AggregateSlice, AggregateState, AggregateType, AttemptId, Condition, EventShape, Fault,
    IndexName, Offset, SnapshotCodec, Source, Staged, StagedPerson, StreamKey, StreamName,
    StreamSlice,
};
use parking_lot::{Mutex, MutexGuard};

use super::conflict::Conflict;
use crate::command::Commands;
use crate::command::admission::AdmittedCommand;
use crate::command::forward::OnConflict;
use crate::command::read_models::{ShieldNumber, Turn};
use crate::command::streams::Streams;
use crate::command::streams::queues::{EffectDecision, StreamPermit, UndecidedEffect};
use crate::command::streams::tag_turn::TagTurn;

/// The [`Source`] from which the `Tx` of one attempt reads.
///
/// The attempt waits for one permit at most. For further streams it takes a permit only if the permit is free, so that
/// commands cannot deadlock.
pub(super) struct StreamReader {
    streams: Arc<Streams>,
    /// The deadline of the command.
    until: Duration,
    /// True if the attempt may start from the state after an effect that has no verdict yet.
    may_run_ahead: bool,
    /// True if the attempt takes permits on this node. It takes none on a follower that would pass the command to the
    /// leader's queue after a conflict, and none in a [`Turn`].
    queues_up: bool,
    /// The shield of the command's turn, if it has one.
    pub(super) shield: Option<ShieldNumber>,
    used: Mutex<UsedStreams>,
}

/// What an attempt has taken so far.
#[derive(Default)]
struct UsedStreams {
    /// The permits of the loaded streams, in the order in which they were taken.
    permits: Vec<StreamPermit>,
    /// The effects that had no verdict yet ("undecided") when the attempt loaded the state after them.
    started_from: Vec<UndecidedEffect>,
    /// The attempt's turn at the tag on which the previous attempt has conflicted.
    tag: Option<Box<TagTurn>>,
}

impl StreamReader {
    /// A reader for the first attempt at a command.
    pub(super) fn new(streams: Arc<Streams>, call: &AdmittedCommand<'_>) -> Self {
        let on_conflict = call.orderer.as_ref().map(|orderer| orderer.on_conflict);
        Self {
            streams,
            until: call.until,
            // A follower cannot run ahead. Running ahead adds a condition that names the previous effect by its attempt
            // id, but the leader replaces the attempt id of every effect that a follower sends.
            may_run_ahead: on_conflict.is_none(),
            queues_up: on_conflict != Some(OnConflict::ToLeader),
            shield: None,
            used: Mutex::default(),
        }
    }

    /// Waits for the command's turn in the queues of the `conflict`'s tag and stream, and returns the reader for the
    /// rerun. A rerun starts only from committed effects.
    ///
    /// After a failed guard it takes a `turn` instead, which the command keeps for all further reruns.
    pub(super) async fn after_conflict(
        commands: &Commands,
        until: Duration,
        conflict: &Conflict,
        turn: &mut Option<Box<Turn>>,
    ) -> Self {
        let streams = Arc::clone(&commands.streams);
        if let Some(contest) = &conflict.contest {
            match turn.as_deref() {
                Some(kept) => kept.renew(contest),
                None => *turn = Some(Box::new(Turn::wait(commands, contest, until).await)),
            }
            let shield = turn.as_deref().map(Turn::shield);
            let used = Mutex::default();
            return Self { streams, until, may_run_ahead: false, queues_up: false, shield, used };
        }

        // A command in its turn must not wait for a stream, whose next command may wait for that turn.
        *turn = None;
        let mut used = UsedStreams::default();
        // Every command waits for its tag before its stream, so that commands cannot deadlock.
        if let Some(tag) = &conflict.tag {
            used.tag = TagTurn::wait(&streams, tag, until).await;
        }
        used.permits.extend(streams.wait_for_stream(conflict.stream.as_ref(), until).await);
        let used = Mutex::new(used);
        Self { streams, until, may_run_ahead: false, queues_up: true, shield: None, used }
    }

    /// Checks whether a first attempt would overtake the commands that take turns at a tag. If so, returns the index of
    /// the condition on that tag in `staged`. The attempt must then join the queue, or the waiting commands would
    /// conflict again.
    ///
    /// A rerun gives up its turn here if `staged` has no event with the tag.
    pub(super) fn must_queue(&self, staged: &Staged) -> Option<usize> {
        if let Some(turn) = &mut self.used().tag {
            turn.keep_for(staged);
        }
        if self.may_run_ahead { TagTurn::overtaken_by(&self.streams, staged) } else { None }
    }

    /// Tells the commands in the queues of the attempt's streams that it has to wait, so that they stay there.
    pub(super) fn announce_wait(&self) {
        for permit in &self.used().permits {
            self.streams.queues.set_awaits_decision(permit.stream(), true);
        }
    }

    /// True if the attempt started from undecided effects.
    pub(super) fn ran_ahead(&self) -> bool {
        !self.used().started_from.is_empty()
    }

    /// Waits for the verdicts on the undecided effects from which the attempt started, and keeps its permits.
    pub(super) async fn wait_for_start_state(&self) {
        let started_from = self.used().started_from.clone();
        self.wait_for_verdicts(started_from).await;
    }

    /// Releases the permits of an attempt without an effect. Returns true if the handler has seen only committed state.
    /// Otherwise this first waits for the verdicts on the undecided effects from which the attempt started.
    pub(super) async fn end_unrecorded(&self) -> bool {
        let UsedStreams { permits, started_from, tag } = std::mem::take(&mut *self.used());
        drop(permits);
        drop(tag);

        if started_from.is_empty() || Failpoint::UndecidedStateAnswered.is_active() {
            return true;
        }
        Box::pin(self.wait_for_verdicts(started_from)).await;
        false
    }

    /// Waits for the verdicts on `effects`, until one of them has not committed.
    async fn wait_for_verdicts(&self, effects: Vec<UndecidedEffect>) {
        for effect in effects {
            if !self.streams.has_counted(&effect, self.until).await {
                break;
            }
        }
    }

    /// The streams that `staged` changes and whose permits the attempt holds.
    pub(super) fn changed(&self, staged: &Staged) -> Vec<StreamName> {
        let used = self.used();
        let streams = used.permits.iter().map(StreamPermit::stream);
        streams.filter(|stream| staged.changes(stream)).cloned().collect()
    }

    /// Releases the permits, so that the next commands can run. Called once the effect of `attempt` is proposed. The
    /// effect appends to the streams `changed`, and leaves them in `states`.
    ///
    /// Returns the handle by which the next commands are told the verdict; `None` if `changed` is empty.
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

        // Put the effect into the streams' queues before dropping the permits, so that the next command finds it.
        let decision = (!changed.is_empty())
            .then(|| EffectDecision::announce(&self.streams.queues, attempt, changed, states));
        drop(permits);
        decision
    }

    /// Tries to take the permit of `stream`, and waits for it only if the attempt holds no other permit.
    ///
    /// Returns the last effect on the stream if that effect has no verdict yet. Without the permit, returns `None`.
    async fn take_permit(&self, stream: &StreamName) -> Option<UndecidedEffect> {
        if !self.queues_up {
            return None;
        }

        let queues = &self.streams.queues;
        let has_permit = {
            let used = self.used();
            // A transaction reads each stream once. So the attempt can hold this permit already only if
            // `after_conflict` has taken it, and then it is the first in the list.
            if let Some(own) = used.permits.first().filter(|permit| permit.stream() == stream) {
                return own.undecided();
            }
            !used.permits.is_empty()
        };

        let permit = if has_permit {
            queues.try_get(stream)?
        } else {
            queues.wait(stream, &self.streams.node, self.until).await?
        };
        let undecided = permit.undecided();
        self.used().permits.push(permit);
        undecided
    }

    fn used(&self) -> MutexGuard<'_, UsedStreams> {
        self.used.lock()
    }
}

/// Only `read_aggregate` and `check_tenant` concern the queues. The other methods delegate to [`Streams`].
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
            if let Some(effect) = self.take_permit(stream).await {
                match &effect.state {
                    // Run ahead: start from the state that the previous command has left in the queue.
                    Some(state) if self.may_run_ahead && state.is(aggregate.id) => {
                        let state = state.clone();
                        self.used().started_from.push(effect);
                        return Ok(AggregateSlice {
                            state: Some(state),
                            ..AggregateSlice::default()
                        });
                    }
                    // The attempt cannot use that state, so it waits for the verdict and then reads the journal.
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

    fn admit_event(&self, id: TypeId, shape: fn() -> EventShape) -> Result<(), Fault> {
        self.streams.admit_event(id, shape)
    }

    fn cache_state(&self, stream: &StreamName, state: AggregateState) {
        self.streams.cache_state(stream, state);
    }

    fn has_tenants(&self) -> bool {
        self.streams.has_tenants()
    }

    fn owner<'a>(
        &'a self,
        stream: &'a StreamName,
    ) -> BoxFuture<'a, Result<Option<Option<Arc<str>>>, Fault>> {
        self.streams.owner(stream)
    }

    fn check_tenant<'a>(
        &'a self,
        stream: &'a StreamName,
        tenant: Option<&'a str>,
    ) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(async move {
            if self.streams.tenants.admit(stream, tenant).await?.is_none() {
                return Ok(());
            }

            // The journal does not have the stream. If the attempt ran ahead, the undecided effect may be about to
            // begin the stream. Wait for its verdict, since the stream's tenant is known only then.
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

    fn admit_hashed(&self, index: &str, value: &dyn StreamKey) -> Result<(), Fault> {
        self.streams.admit_hashed(index, value)
    }

    fn person<'a>(
        &'a self,
        id: &'a Arc<str>,
        tenant: Option<&'a str>,
    ) -> BoxFuture<'a, Result<StagedPerson, Fault>> {
        self.streams.person(id, tenant)
    }

    fn lease<'a>(&'a self, name: &'a str, token: u64) -> BoxFuture<'a, Result<Condition, Fault>> {
        self.streams.lease(name, token)
    }
}
