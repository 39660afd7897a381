use std::any::TypeId;
use std::sync::Arc;
use std::time::Duration;

use catga_core::{
    AggregateSlice, AggregateState, Fault, FaultCode, ReadLevel, Source, StagedPerson, StreamName,
    StreamSlice,
};
use catga_engine::Lookup;
use catga_host::BoxFuture;

use super::{AdmittedCommand, Committer, too_late};
use crate::stream_queues::{StreamPermit, UndecidedEffect};

impl Committer {
    /// Waits for the permit of `stream`, and for the decision on the last effect on it, until the deadline.
    pub(crate) async fn wait_for_stream(
        &self,
        stream: Option<&StreamName>,
        until: Duration,
    ) -> Option<StreamPermit> {
        let waiting = self.streams.wait(stream?, &*self.host, &self.deadlines);
        let permit = self.deadlines.by(until, waiting).await.ok()??;
        if let Some(effect) = permit.undecided() {
            self.wait_for_decision(&effect, permit.stream(), until).await;
        }
        Some(permit)
    }

    /// Waits for the decision on `effect`, as the holder of the permit of `stream`.
    pub(crate) async fn wait_for_decision(
        &self,
        effect: &UndecidedEffect,
        stream: &StreamName,
        until: Duration,
    ) {
        self.streams.set_awaits_decision(stream, true);
        self.has_counted(effect, until).await;
        self.streams.set_awaits_decision(stream, false);
    }

    /// Waits for the decision on `effect`; true if it is known to have counted.
    pub(crate) async fn has_counted(&self, effect: &UndecidedEffect, until: Duration) -> bool {
        // Any hash will do: a recorded command is known, or known with another payload.
        let is_recorded = |id| self.journal.lookup(id, None, 0) != Lookup::New;
        effect.counted(&*self.host, &self.deadlines, until, is_recorded).await
    }

    /// Forgets what is cached of a stream that conflicts although it has not changed. After any other conflict
    /// the cached state only lacks the newer events.
    pub(crate) fn forget_state(&self, stream: &StreamName) {
        self.aggregates.remove(stream);
    }

    /// Waits until a quorum confirms the leader, and until this node has applied everything that was committed
    /// before.
    ///
    /// # Errors
    /// When the leader of `call` does not lead any more, or there is no quorum until the deadline.
    pub(crate) async fn confirm_leadership(&self, call: &AdmittedCommand<'_>) -> Result<(), Fault> {
        let head = self.journal.head(ReadLevel::Linearizable);
        match self.deadlines.by(call.until, head).await {
            Ok(Ok(_)) if self.leads() || call.orderer.is_some() => Ok(()),
            Ok(_) => Err(Fault::new(FaultCode::NotLeader, "the leader does not lead any more")),
            Err(_) => Err(too_late()),
        }
    }
}

impl Source for Committer {
    fn read_stream<'a>(
        &'a self,
        stream: &'a StreamName,
    ) -> BoxFuture<'a, Result<StreamSlice, Fault>> {
        self.journal.stream(stream)
    }

    fn read_aggregate<'a>(
        &'a self,
        stream: &'a StreamName,
        aggregate: TypeId,
    ) -> BoxFuture<'a, Result<AggregateSlice, Fault>> {
        Box::pin(async move {
            let cached = self.aggregates.get(stream).filter(|state| state.is(aggregate));
            let after = cached.as_ref().map_or(0, |state| state.version);
            let later = self.journal.stream_after(stream, after).await?;
            Ok(AggregateSlice { state: cached, later })
        })
    }

    fn cache_state(&self, stream: &StreamName, state: AggregateState) {
        self.aggregates.insert(stream, state);
    }

    fn person<'a>(&'a self, id: &'a Arc<str>) -> BoxFuture<'a, Result<StagedPerson, Fault>> {
        Box::pin(self.person_to_encrypt(id))
    }
}
