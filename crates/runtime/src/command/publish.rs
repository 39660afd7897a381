//! Records events and requests that no handler has made.

use catga_core::{
    Condition, Context, Event, EventIdentity, Fault, FaultCode, NO_CONTEXT, NewEvent, Offset,
    Outcome, Source, StreamPlace, count_side_effects, new_event,
};
use catga_engine::RecordWrite;
use catga_host::BoxFuture;

use super::Commands;
use super::admission::{AdmittedCommand, PayloadHashes};
use super::commit::Writes;
use super::faults::too_late;
use super::streams::boundaries::has_begun;
use super::streams::not_ended;
use crate::base::context::Feature;

impl Commands {
    /// Appends an event from outside a handler to its stream, at any version that its aggregate accepts.
    pub(crate) async fn append<E: Event>(&self, event: &E) -> Result<(), Fault> {
        self.streams.note_appended(EventIdentity::of::<E>());
        let (event, _) = new_event(event)?;
        self.append_at(event, E::NAME, E::place_in_stream()).await
    }

    /// Boxed, so that a program does not compile it for each of its events.
    fn append_at(
        &self,
        event: NewEvent,
        name: &'static str,
        place: Option<StreamPlace>,
    ) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(async move {
            self.gate.admit_published(&event).await?;
            let stream = event.stream.clone();
            let place = place.ok_or_else(|| Fault::not_folded(&stream, name))?;
            if place == StreamPlace::First {
                let absent = vec![Condition::StreamAbsent { stream: stream.clone() }];
                return match self.append_on(event, Vec::new(), absent).await {
                    Err(fault) if fault.code() == FaultCode::Contention => {
                        Err(Fault::stream_exists(&stream, name))
                    }
                    appended => appended,
                };
            }
            if place == StreamPlace::Later {
                let until = self.node.host.now() + self.node.limits.deadline;
                let read = self
                    .node
                    .deadlines
                    .by(until, Box::pin(has_begun(&*self.node.journal, &stream)));
                if !read.await.map_err(|_| too_late())?? {
                    return Err(Fault::stream_absent(&stream));
                }
            }
            // No stream can end before the engine has the scheduler.
            let conditions =
                Vec::from_iter(self.node.has(Feature::Jobs).then(|| not_ended(&stream)));
            match self.append_on(event, Vec::new(), conditions).await {
                Err(fault) if fault.code() == FaultCode::Contention => {
                    Err(Fault::stream_ended(&stream))
                }
                appended => appended,
            }
        })
    }

    /// Appends an event to its stream, and writes `records` with it.
    pub(crate) async fn append_with_records(
        &self,
        event: NewEvent,
        records: Vec<RecordWrite>,
    ) -> Result<(), Fault> {
        self.append_on(event, records, Vec::new()).await
    }

    /// As [`append_with_records`](Self::append_with_records); fails with `Contention` unless `conditions` hold.
    pub(crate) async fn append_on(
        &self,
        event: NewEvent,
        records: Vec<RecordWrite>,
        conditions: Vec<Condition>,
    ) -> Result<(), Fault> {
        let context = Context::current();
        let hashes = PayloadHashes::of_bytes(&event.payload);
        let mut call = self.admission.admit(&event.name, &event.payload, hashes, &context).await?;
        let writes = Writes { events: vec![event], records, conditions };
        self.append_to_stream(&mut call, writes, &context).await.map(drop)
    }

    /// Commits `writes`, whose events belong to one stream, if the tenant of the call may use that.
    pub(super) async fn append_to_stream(
        &self,
        call: &mut AdmittedCommand<'_>,
        writes: Writes,
        context: &Context,
    ) -> Result<Offset, Fault> {
        let stream = &writes.events[0].stream;
        let tenant = context.tenant.as_deref();
        if let Some(absent) = self.streams.tenants.admit(stream, tenant).await? {
            let mut first = writes.clone();
            first.conditions.push(absent);
            let conflict = match self.committer.append_writes(call, first, context).await {
                Err(fault) if fault.code() == FaultCode::Contention => fault,
                appended => return appended,
            };
            // Another call may have begun the stream, also one that this node has not applied.
            let admitted = async {
                self.node.confirmed_head(call.until.saturating_sub(self.node.host.now())).await?;
                self.streams.tenants.admit(stream, tenant).await
            };
            if admitted.await.map_err(|fault| fault.with_outcome(conflict.outcome()))?.is_some() {
                return Err(conflict);
            }
        }
        self.committer.append_writes(call, writes, context).await
    }

    /// Commits the request of an operator from any node.
    pub(crate) async fn request_writes(&self, writes: Writes) -> Result<(), Fault> {
        self.request_effect(writes).await.map(drop)
    }

    /// As [`request_writes`](Self::request_writes), for a request that is a side effect of the handler which makes it.
    pub(crate) async fn request_side_effect(&self, writes: Writes) -> Result<(), Fault> {
        count_side_effects(1);
        self.request_writes(writes).await.inspect_err(|fault| {
            count_side_effects(-i32::from(fault.outcome() == Outcome::NotExecuted));
        })
    }

    /// As [`request_writes`](Self::request_writes); returns the offset of the effect.
    pub(crate) async fn request_effect(&self, writes: Writes) -> Result<Offset, Fault> {
        let mut call =
            self.admission.admit("a request", &[], PayloadHashes::default(), &NO_CONTEXT).await?;
        self.node.wait_for(Feature::Jobs, call.until).await;
        self.node.check_jobs()?;
        self.committer.append_writes(&mut call, writes, &NO_CONTEXT).await
    }
}
