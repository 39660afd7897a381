//! Commits effects that do not come from a handler.
//!
//! There are two kinds. The `append` functions record one event in its stream, as when the program publishes an event.
//! The `request` functions commit writes for an operator or for the runtime itself, such as the record of a pause.

use std::any::TypeId;

use catga_engine::RecordWrite;
use catga_host::BoxFuture;
use catga_vocabulary::{
    Condition, Context, Event, EventShape, Fault, FaultCode, IndexCheck, MessageId, NO_CONTEXT,
    NewEvent, Offset, Outcome, Source, StreamPlace, Timestamp, Tx, count_side_effects, new_event,
};

use super::Commands;
use super::admission::{AdmittedCommand, PayloadHashes};
use super::commit::Writes;
use super::faults::too_late;
use super::streams::boundaries::has_begun;
use super::streams::not_ended;

impl Commands {
    /// Appends a published event to its stream, without an expected version. Fails if the aggregate could not fold the
    /// event there, as when the event creates the aggregate and the stream already exists.
    pub(crate) async fn append<E: Event>(&self, event: &E) -> Result<(), Fault> {
        self.streams.admit_event(TypeId::of::<E>(), EventShape::of::<E>)?;
        let (event, _) = new_event(event)?;
        self.append_encoded(event, E::NAME, E::place_in_stream(), E::INDEX_CHECK).await
    }

    /// Fails if a fold or an index method would panic after `events`, which have one stream and the time `at`.
    pub(super) fn check_indexes<'a>(
        &'a self,
        events: &'a [NewEvent],
        check: IndexCheck,
        context: &'a Context,
        at: Timestamp,
    ) -> BoxFuture<'a, Result<(), Fault>> {
        let node = &self.node;
        let checked = async move {
            let id = MessageId::default();
            let incarnation = node.journal.incarnation();
            let source = self.streams.clone();
            let tx = Tx::new(id, incarnation, at, Offset::ZERO, context.clone(), source);
            if tx.check_appended(events, check).await.is_ok() {
                return Ok(());
            }
            // This node may lack an event that the new ones rely on.
            node.confirmed_head(node.limits.deadline).await?;
            // The panic may quote the state, which another tenant must not get.
            self.streams.tenants.admit(&events[0].stream, context.tenant.as_deref()).await?;
            tx.check_appended(events, check).await
        };
        let until = node.host.now() + node.limits.deadline;
        Box::pin(async move { node.deadlines.by(until, checked).await.map_err(|_| too_late())? })
    }

    /// The part of [`append`](Self::append) that does not depend on the type of the event. The future is boxed, so that
    /// a program does not compile it again for each type.
    ///
    /// `place` says where in a stream the aggregate accepts the event, and is `None` if it never does.
    fn append_encoded(
        &self,
        event: NewEvent,
        name: &'static str,
        place: Option<StreamPlace>,
        index_check: Option<IndexCheck>,
    ) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(async move {
            self.gate.admit_published(&event).await?;
            let stream = event.stream.clone();
            let place = place.ok_or_else(|| Fault::not_folded(&stream, name))?;
            if let Some(check) = index_check {
                let context = Context::current();
                let now = Timestamp::from_millis(self.node.host.wall_ms());
                self.check_indexes(std::slice::from_ref(&event), check, &context, now).await?;
            }

            if place == StreamPlace::First {
                // The event creates the aggregate, so its stream must not exist yet.
                let absent = vec![Condition::StreamAbsent { stream: stream.clone() }];
                return match self.append_if(event, Vec::new(), absent).await {
                    Err(fault) if fault.code() == FaultCode::Contention => {
                        Err(Fault::stream_exists(&stream, name))
                    }
                    appended => appended,
                };
            }

            if place == StreamPlace::Later {
                // The event needs an existing aggregate. Checking that now is enough: a stream never ceases to exist,
                // so the effect needs no condition for it.
                let until = self.node.host.now() + self.node.limits.deadline;
                let read = Box::pin(has_begun(&*self.node.journal, &stream));
                let stream_exists =
                    self.node.deadlines.by(until, read).await.map_err(|_| too_late())??;
                if !stream_exists {
                    return Err(Fault::stream_absent(&stream));
                }
            }

            match self.append_if(event, Vec::new(), vec![not_ended(&stream)]).await {
                Err(fault) if fault.code() == FaultCode::Contention => {
                    Err(Fault::stream_ended(&stream))
                }
                appended => appended,
            }
        })
    }

    /// Appends an event to its stream, and writes `records` in the same effect.
    pub(crate) async fn append_with_records(
        &self,
        event: NewEvent,
        records: Vec<RecordWrite>,
    ) -> Result<(), Fault> {
        self.append_if(event, records, Vec::new()).await
    }

    /// Like [`append_with_records`](Self::append_with_records), but fails with `Contention` unless `conditions` hold.
    pub(crate) async fn append_if(
        &self,
        event: NewEvent,
        records: Vec<RecordWrite>,
        conditions: Vec<Condition>,
    ) -> Result<(), Fault> {
        let context = Context::current().without_key_of_handler();
        let hashes = PayloadHashes::of_bytes(&event.payload);
        let mut call = self.admission.admit(&event.name, &event.payload, hashes, &context).await?;
        let writes = Writes { events: vec![event], records, conditions };
        self.append_to_stream(&mut call, writes, &context).await.map(drop)
    }

    /// Commits `writes` if the tenant of the call may use their stream. `writes` must have at least one event, and all
    /// its events must belong to one stream.
    pub(super) async fn append_to_stream(
        &self,
        call: &mut AdmittedCommand<'_>,
        writes: Writes,
        context: &Context,
    ) -> Result<Offset, Fault> {
        let stream = &writes.events[0].stream;
        let tenant = context.tenant.as_deref();
        if let Some(stream_absent) = self.streams.tenants.admit(stream, tenant).await? {
            // A stream belongs to the tenant that began it, and this node knows no event of this stream. So the tenant
            // may append on the condition that the stream is still absent.
            let mut first_writes = writes.clone();
            first_writes.conditions.push(stream_absent);
            let conflict = match self.committer.append_writes(call, first_writes, context).await {
                Err(fault) if fault.code() == FaultCode::Contention => fault,
                appended => return appended,
            };

            // Another call may have begun the stream, even in an effect that this node has not applied yet. Catch up,
            // and check again which tenant the stream belongs to.
            let admit_again = async {
                let remaining = call.until.saturating_sub(self.node.host.now());
                self.node.confirmed_head(remaining).await?;
                self.streams.tenants.admit(stream, tenant).await
            };
            let is_still_absent = admit_again
                .await
                .map_err(|fault| fault.with_outcome(conflict.outcome()))?
                .is_some();
            if is_still_absent {
                // No other call has begun the stream, so the conflict came from one of the caller's own conditions.
                return Err(conflict);
            }
        }
        self.committer.append_writes(call, writes, context).await
    }

    /// Commits `writes` that an operator or the runtime itself requests. This works on any node, not only the leader.
    pub(crate) async fn request_writes(&self, writes: Writes) -> Result<(), Fault> {
        self.request_effect(writes).await.map(drop)
    }

    /// Like [`request_writes`](Self::request_writes), for a request that a handler may make, such as cancelling a job.
    /// The request counts as a side effect of that handler, so that a later failure of the handler is not reported as
    /// "not executed".
    pub(crate) async fn request_side_effect(&self, writes: Writes) -> Result<(), Fault> {
        // The request is counted before it starts, since it may commit even if this future is dropped.
        count_side_effects(1);
        self.request_writes(writes).await.inspect_err(|fault| {
            if fault.outcome() == Outcome::NotExecuted {
                count_side_effects(-1);
            }
        })
    }

    /// Like [`request_writes`](Self::request_writes), and returns the offset of the effect.
    pub(crate) async fn request_effect(&self, writes: Writes) -> Result<Offset, Fault> {
        let mut call =
            self.admission.admit("a request", &[], PayloadHashes::default(), &NO_CONTEXT).await?;
        self.node.check_jobs()?;
        self.committer.append_writes(&mut call, writes, &NO_CONTEXT).await
    }
}
