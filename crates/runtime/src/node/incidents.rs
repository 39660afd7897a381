//! Reads the recorded outcome of a command for an incident file, and gives the events of such a file to the node of a
//! test.

use std::collections::BTreeSet;

use bytes::Bytes;
use catga_journal::{EffectSearch, RecordedOutcome};
use catga_vocabulary::{Context, Fault, NO_CONTEXT, NewEvent, Offset, RecordedEvent, StreamName};

use crate::Node;
use crate::command::admission::PayloadHashes;
use crate::command::commit::Writes;
use crate::command::people::keys::key_record;
use crate::command::streams::boundaries::add_boundary;
use crate::sagas::operators::incident::{Incident, IncidentOutcome};

/// What the export of an incident reads from a node, and what its replay writes.
#[derive(Clone, Copy, Debug)]
pub struct Incidents<'n>(pub &'n Node);

impl Incidents<'_> {
    /// What the effect at `offset` has recorded; `None` if there is no such effect, or if a part of it is forgotten.
    ///
    /// # Errors
    /// When the journal cannot be read.
    pub async fn outcome(self, offset: Offset) -> Result<Option<IncidentOutcome>, Fault> {
        let mut search = EffectSearch::between(Offset(offset.0.saturating_sub(1)), offset);
        search.label = |write| RecordedOutcome::code_in(write).map(str::to_owned);
        let effect = self.0.0.context.journal.find_effect(&mut search).await?;
        Ok(effect.filter(|effect| !effect.has_forgotten).map(|effect| IncidentOutcome {
            at: effect.at,
            principal: effect.metadata.principal,
            tenant: effect.metadata.tenant,
            correlation: effect.metadata.correlation,
            is_rejection: effect.is_rejection,
            code: effect.records.into_iter().next().map(|write| write.label),
            events: effect.events.into_iter().filter(Incident::includes).collect(),
        }))
    }

    /// Gives `event` the owner of its stream as its tenant, if it has none or is the stream's first exported event.
    /// A replay takes the owner from the first event.
    ///
    /// # Errors
    /// When the journal cannot be read.
    pub async fn with_owner(
        self,
        mut event: RecordedEvent,
        is_first: bool,
    ) -> Result<RecordedEvent, Fault> {
        let tenants = &self.0.0.commands.streams.tenants;
        if (is_first || event.meta.tenant.is_none())
            && tenants.separates(event.meta.stream.category())
        {
            let owner = Box::pin(tenants.owner(&event.meta.stream)).await?;
            event.meta.tenant = owner.flatten();
        }
        Ok(event)
    }

    /// Records `events` of another journal in their effects, with their times and callers. It checks no tenant, since
    /// that journal has admitted them.
    ///
    /// # Errors
    /// When an effect is not recorded.
    pub async fn record(self, events: &[RecordedEvent]) -> Result<(), Fault> {
        let commands = &self.0.0.commands;
        let effects = events.chunk_by(|one, next| {
            one.meta.position == next.meta.position && one.meta.tenant == next.meta.tenant
        });
        for effect in effects {
            let meta = &effect[0].meta;
            let mut context = Context::default();
            context.principal.clone_from(&meta.principal);
            context.tenant.clone_from(&meta.tenant);
            context.correlation.clone_from(&meta.correlation);
            let events: Vec<_> = effect.iter().map(unrecorded).collect();
            for event in &events {
                commands.releases.catalog.admit_encoded(event);
            }
            let hashes = PayloadHashes::default();
            let mut call =
                commands.admission.admit("an incident", &[], hashes, &NO_CONTEXT).await?;
            call.at = meta.at;
            let mut writes = Writes { events, ..Writes::default() };
            for event in effect {
                if let Some(boundary) = event.boundary() {
                    let meta = &event.meta;
                    add_boundary(commands, &meta.stream, meta.version, boundary, None, &mut writes);
                }
            }
            commands.committer.append_writes(&mut call, writes, &context).await?;
        }
        Ok(())
    }

    /// The streams that handlers have loaded since the last call. A node notes none before the first call.
    pub fn take_loaded(self) -> BTreeSet<StreamName> {
        std::mem::take(&mut *self.0.0.commands.streams.loaded.get_or_init(Default::default).lock())
    }

    /// Marks the people with these stored ids as erased. It records no event, so no read model changes.
    ///
    /// # Errors
    /// When an effect is not recorded.
    pub async fn mark_erased(self, people: &BTreeSet<String>) -> Result<(), Fault> {
        for id in people {
            let writes =
                Writes { records: vec![key_record(id, Bytes::new())], ..Writes::default() };
            self.0.0.commands.request_writes(writes).await?;
        }
        Ok(())
    }
}

/// Converts a recorded event back into a new event.
pub fn unrecorded(event: &RecordedEvent) -> NewEvent {
    NewEvent {
        stream: event.meta.stream.clone(),
        name: event.name.to_string().into(),
        schema: event.schema,
        tags: event.tags.to_vec(),
        payload: event.payload.clone(),
    }
}
