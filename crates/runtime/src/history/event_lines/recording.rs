//! The leader's part of an event import: checks each line of a batch, and commits one effect for each line.
//!
//! No handler runs. A line only has to decode as a *portable* event type (one that the program has declared for imports
//! and exports), and to fit into its stream: for example, an event that creates an aggregate cannot follow other
//! events. Each effect also writes the import's progress record, so that record always says exactly which lines are
//! recorded.

use std::collections::BTreeMap;
use std::sync::Arc;

use catga_vocabulary::{
    Boundary, Condition, Context, Fault, FaultCode, NewEvent, Offset, StreamName, StreamPlace,
    Timestamp,
};

use super::PortableEvents;
use super::batch::{Batch, LINES_MAX, Prefix, Receipt, decode};
use super::event_import_mark::EventImportMark;
use super::event_types::{EventType, EventTypes};
use super::line::{Line, LineBoundary};
use super::own_streams::{self, Versions};
use super::personal::BatchPeople;
use crate::base::context::last_event;
use crate::command::Commands;
use crate::command::commit::{InternalEffect, Writes};
use crate::command::direct_append::mark_imported;
use crate::command::stored::{encode, read};
use crate::command::streams::boundaries::add_boundary;
use crate::node::NodeInner;

/// The maximum length of the name of an event import.
const NAME_BYTES_MAX: usize = 200;

/// Turns the lines of one batch into effects.
///
/// To *stage* a line is to check it and build its effect. Nothing is committed until staging has ended, so the journal
/// does not yet show what the batch's earlier lines do. This type tracks that: the streams that they extend, and the
/// people (owners of personal data) that they add.
struct Staging<'a> {
    commands: &'a Commands,
    types: &'a EventTypes,
    /// The versions that the batch expects of its streams.
    versions: &'a Versions,
    mark: EventImportMark,
    streams: BTreeMap<StreamName, StreamHead>,
    people: BatchPeople,
}

/// The state of a stream after the lines that are staged so far.
#[derive(Clone)]
struct StreamHead {
    /// The version of the stream's last event, or 0 if it has none.
    version: u64,
    has_ended: bool,
    /// The tenant that owns the stream. The first line of a new stream decides it.
    owner: Option<Arc<str>>,
}

/// The parts of the effect that records one line.
struct StagedLine {
    /// The original time of the event.
    at: Timestamp,
    context: Context,
    writes: Writes,
}

/// Records as many lines from the beginning of the encoded `batch` as it can. The receipt says how far that is.
///
/// # Errors
/// If no line could be recorded. A bad line further on only ends the batch. The submitting process then submits that
/// line first in its next batch, and gets the fault there. So a fault about a line is always about the batch's first
/// line.
pub(super) async fn record(inner: &NodeInner, batch: &[u8]) -> Result<Receipt, Fault> {
    let Batch { name, after, lines, versions, appends } = decode(batch)?;
    let commands = &*inner.commands;
    let node = &commands.node;
    if name.is_empty() || name.len() > NAME_BYTES_MAX {
        return Err(Fault::invalid(format!(
            "an import needs a name of 1 to {NAME_BYTES_MAX} bytes"
        )));
    }

    let progress_key = StreamName::new("catga.agenda", &("event-import", &name));
    let journal = node.current_journal().await?;
    let shard = inner.applications.shard.as_ref();
    let wants_versions = shard.is_some_and(|own| own.others().next().is_some());
    let receipt = |offset: Offset, recorded: Prefix| Receipt {
        recorded,
        offset,
        bytes_max: node.limits.command_bytes,
        wants_versions,
    };
    let stored = read::<Prefix>(journal, &progress_key).await?;
    let (stored_at, recorded) = stored.unwrap_or_default();
    if (lines.is_empty() && versions.is_empty()) || recorded != after {
        // The batch only asks for the progress, or does not continue the import, for example because it is a repeat.
        return Ok(receipt(stored_at, recorded));
    }

    commands.admission.throttle.wait_in_background(node).await;
    let staging = Staging {
        commands,
        types: &PortableEvents::of(inner)?.types,
        versions: &versions,
        mark: EventImportMark::new(&name, recorded, appends),
        streams: BTreeMap::default(),
        people: BatchPeople::default(),
    };
    let refusal = match staging.stage_all(&lines, &progress_key).await {
        Ok(staged) if staged.is_empty() => return Ok(receipt(stored_at, recorded)),
        Ok(mut staged) => {
            // Require that the progress record is still as it was read above. Only the first effect needs this
            // condition, since each later effect commits only if its predecessor has.
            staged[0].writes.require(progress_key.clone(), stored.map(|(offset, _)| offset));
            commit(commands, staged).await?;
            Fault::new(FaultCode::Contention, "commands keep changing its stream")
        }
        Err(fault) => fault,
    };

    // The record shows how many effects have committed, perhaps of an earlier copy of this batch. If it is unchanged,
    // even the first line was refused or has conflicted.
    match read::<Prefix>(journal, &progress_key).await? {
        Some((offset, recorded)) if Some((offset, recorded)) != stored => {
            Ok(receipt(offset, recorded))
        }
        _ => Err(refusal),
    }
}

/// Commits one effect for each staged line, in order, up to the first conflict. A conflict is not an error.
async fn commit(commands: &Commands, mut staged: Vec<StagedLine>) -> Result<(), Fault> {
    if commands.releases.may_be_outdated() {
        Box::pin(commands.releases.confirm_release()).await?;
    }

    let mut effects = Vec::new();
    for line in &mut staged {
        let Writes { events, records, conditions } = std::mem::take(&mut line.writes);
        effects.push(InternalEffect {
            at: line.at,
            context: &line.context,
            events,
            records,
            conditions,
            directive: None,
            cause: None,
        });
    }
    commands.committer.commit_chain(effects).await.map(drop)
}

impl Staging<'_> {
    /// Stages `lines` up to the first bad one. Each effect also writes the progress record `progress_key`.
    async fn stage_all(
        mut self,
        lines: &[(Prefix, Line)],
        progress_key: &StreamName,
    ) -> Result<Vec<StagedLine>, Fault> {
        own_streams::check_all(&*self.commands.node.journal, self.versions).await?;

        let mut staged = Vec::new();
        for (prefix, line) in lines.iter().take(LINES_MAX) {
            match self.stage(line).await {
                Ok(mut staged_line) => {
                    staged_line.writes.put(progress_key.clone(), encode(prefix));
                    staged.push(staged_line);
                }
                Err(fault) if staged.is_empty() => return Err(fault),
                // The lines before the bad one are recorded first. The next batch gets the fault.
                Err(_) => break,
            }
        }
        Ok(staged)
    }

    /// Checks `line`, and builds the parts of its effect.
    async fn stage(&mut self, line: &Line) -> Result<StagedLine, Fault> {
        let Commands { node, gate, releases, .. } = self.commands;
        // No default zone is needed, since the submitting process has converted the time to RFC 3339.
        let at = line.time(None).map_err(Fault::invalid)?;

        let mut writes = Writes::default();
        let event_type = self.types.of_line(line)?;
        let (json, people) = self.people.encrypt(self.commands, line, &mut writes).await?;
        let mut event = event_type.read(line, json, people)?;

        if line.stream.as_ref().is_some_and(|stream| stream != event.stream.as_str()) {
            return Err(Fault::invalid(format!("its data belongs to the stream {}", event.stream)));
        }
        if event.payload.len() > node.limits.answer_bytes {
            let message = "its event is larger than `limits.answer_bytes`";
            return Err(Fault::new(FaultCode::AnswerTooLarge, message));
        }
        releases.catalog.admit_event(event_type.id, event_type.shape)?;
        gate.admit_published(&event).await?;

        self.place_in_stream(line, event_type, &mut event, &mut writes).await?;
        event.tags.push(self.mark.tag.clone());
        writes.events.push(event);
        // Mark all events as imported: the line's own, and those that add new people.
        for event in &mut writes.events {
            mark_imported(node, event, at)?;
        }
        Ok(StagedLine { at, context: context_of(line), writes })
    }

    /// Makes `event` the next event of its stream, and adds a condition on the stream's version to `writes`. Fails if
    /// the aggregate could not fold the event at that place.
    ///
    /// Also records the line's *boundary*, if it has one. A boundary says that the event ends the stream, or that it
    /// carries the whole state and so begins the stream again.
    async fn place_in_stream(
        &mut self,
        line: &Line,
        event_type: &EventType,
        event: &mut NewEvent,
        writes: &mut Writes,
    ) -> Result<(), Fault> {
        let stream = event.stream.clone();
        let forget_after = self.types.forget_after(event_type);
        let mut head = self.writable_head(&stream, line).await?;
        let is_first = head.version == 0 || line.boundary == Some(LineBoundary::BeginAgain);
        let ends_stream = line.boundary == Some(LineBoundary::End);

        // An event of the place `Later` normally cannot begin a stream. The exception is an event that ends its stream,
        // if the aggregate's ended streams get forgotten. Forgetting leaves only that last event, so in an export it is
        // the first event of its stream.
        let may_be_forgotten = ends_stream && forget_after.is_some();
        let misplaced = match event_type.place {
            None => Some(Fault::not_folded(&stream, event_type.name)),
            Some(StreamPlace::First) if !is_first => {
                Some(Fault::stream_exists(&stream, event_type.name))
            }
            Some(StreamPlace::Later) if is_first && !may_be_forgotten => {
                Some(Fault::stream_absent(&stream))
            }
            _ => None,
        };
        if let Some(fault) = misplaced {
            return Err(Fault::invalid(fault.message()));
        }

        let unchanged = Condition::StreamAt { stream: stream.clone(), version: head.version };
        writes.conditions.push(unchanged);
        head.version += 1;
        head.has_ended = ends_stream;
        if line.boundary.is_some() {
            let boundary = if ends_stream { Boundary::End } else { Boundary::BeginAgain };
            event.tags.push(boundary.tag());
            add_boundary(self.commands, &stream, head.version, boundary, forget_after, writes);
        }
        self.streams.insert(stream, head);
        Ok(())
    }

    /// Returns the state of `stream` before `line`. Fails if the stream has ended, if another event import has written
    /// to it, or if the tenant of the line may not use it.
    async fn writable_head(&self, stream: &StreamName, line: &Line) -> Result<StreamHead, Fault> {
        let head = match self.streams.get(stream) {
            Some(head) => head.clone(),
            None => {
                let last = last_event(&*self.commands.node.journal, stream).await?;
                let version = last.as_ref().map_or(0, |event| event.meta.version);
                // A command may have written since the check of the whole batch.
                own_streams::check(self.versions, stream, version)?;
                if let Some(last) = &last {
                    self.mark.check(&*self.commands.node.journal, last).await?;
                }
                let owner = self.commands.streams.tenants.owner(stream).await?;
                StreamHead {
                    version,
                    has_ended: last.is_some_and(|event| event.boundary() == Some(Boundary::End)),
                    owner: owner.unwrap_or_else(|| line.tenant.as_deref().map(Arc::from)),
                }
            }
        };

        let tenant = line.tenant.as_deref();
        if tenant.is_some_and(|tenant| tenant.trim().is_empty()) {
            return Err(Fault::invalid("its tenant is blank"));
        }
        // Unlike a call, a line may lack a tenant, and its stream an owner: a history may be older than its tenants.
        if let (Some(owner), Some(tenant)) = (head.owner.as_deref(), tenant)
            && owner != tenant
            && self.commands.streams.tenants.separates(stream.category())
        {
            return Err(Fault::denied("its stream belongs to another tenant"));
        }

        if head.has_ended { Err(Fault::stream_ended(stream)) } else { Ok(head) }
    }
}

/// The context that the event of `line` is recorded with.
fn context_of(line: &Line) -> Context {
    let mut context = Context::default();
    context.tenant = line.tenant.as_deref().map(Arc::from);
    context.principal = line.principal.as_deref().map(Arc::from);
    context.correlation = line.correlation.as_deref().map(Arc::from);
    context
}
