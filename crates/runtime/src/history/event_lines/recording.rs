//! The leader's part of an import: checks each line of a batch against its stream, and commits their effects.

use std::sync::Arc;

use catga_core::sorted::VecMap;
use catga_core::{
    Boundary, Condition, Context, Fault, FaultCode, NewEvent, StreamName, StreamPlace, Timestamp,
};

use super::PortableEvents;
use super::batch::{Batch, LINES_MAX, Prefix, Receipt, decode};
use super::event_types::{EventType, EventTypes};
use super::line::{Line, LineBoundary};
use super::personal::BatchPeople;
use crate::base::context::{Feature, last_event};
use crate::command::Commands;
use crate::command::commit::{InternalEffect, Writes};
use crate::command::direct_append::mark_imported;
use crate::command::stored::{encode, read};
use crate::command::streams::boundaries::add_boundary;
use crate::node::NodeInner;

const NAME_BYTES_MAX: usize = 200;

/// The streams and people as the earlier lines of a batch leave them.
struct Staging<'a> {
    commands: &'a Commands,
    types: &'a EventTypes,
    streams: VecMap<StreamName, Head>,
    people: BatchPeople,
}

#[derive(Clone)]
struct Head {
    version: u64,
    has_ended: bool,
    /// The tenant of its first line in the batch.
    tenant: Option<String>,
}

/// Records the first lines of `batch`, as many as it can. A fault is that of the first line.
pub(super) async fn record(inner: &NodeInner, batch: &[u8]) -> Result<Receipt, Fault> {
    let Batch { name, after, lines } = decode(batch)?;
    let commands = &*inner.commands;
    if name.is_empty() || name.len() > NAME_BYTES_MAX {
        return Err(Fault::invalid(format!(
            "an import needs a name of 1 to {NAME_BYTES_MAX} bytes"
        )));
    }
    let node = &commands.node;
    let key = StreamName::new("catga.agenda", &("event-import", &name));
    if !node.has(Feature::Forgetting) {
        let message =
            "an import needs engine version 5; upgrade all members and unset ENGINE_VERSION_MAX";
        return Err(Fault::new(FaultCode::UpgradePending, message));
    }
    let journal = node.current_journal().await?;
    let receipt =
        |(offset, recorded)| Receipt { recorded, offset, bytes_max: node.limits.command_bytes };
    let before = read::<Prefix>(journal, &key).await?;
    if lines.is_empty() || before.unwrap_or_default().1 != after {
        return Ok(receipt(before.unwrap_or_default()));
    }
    commands.admission.throttle.wait_in_background(node).await;
    let (streams, people) = Default::default();
    let mut staging =
        Staging { commands, types: &PortableEvents::of(inner)?.types, streams, people };
    let mut staged = Vec::new();
    for (prefix, line) in lines.iter().take(LINES_MAX) {
        match staging.stage(line).await {
            Ok((at, mut writes)) => {
                writes.put(key.clone(), encode(prefix));
                staged.push((at, context_of(line), writes));
            }
            Err(fault) if staged.is_empty() => return Err(fault),
            Err(_) => break,
        }
    }
    staged[0].2.require(key.clone(), before.map(|(offset, _)| offset));
    commit(commands, staged).await?;
    let now = read(journal, &key).await?.filter(|now| Some(*now) != before);
    now.map(receipt)
        .ok_or_else(|| Fault::new(FaultCode::Contention, "commands keep changing its stream"))
}

async fn commit(
    commands: &Commands,
    mut staged: Vec<(Timestamp, Context, Writes)>,
) -> Result<(), Fault> {
    if commands.releases.may_be_outdated() {
        Box::pin(commands.releases.confirm_release()).await?;
    }
    let mut effects = Vec::new();
    for (at, context, writes) in &mut staged {
        let Writes { events, records, conditions } = std::mem::take(writes);
        let at = *at;
        let directive = None;
        let cause = None;
        effects.push(InternalEffect { at, context, events, records, conditions, directive, cause });
    }
    commands.committer.commit_chain(effects).await.map(drop)
}

impl Staging<'_> {
    async fn stage(&mut self, line: &Line) -> Result<(Timestamp, Writes), Fault> {
        let Commands { node, people, gate, .. } = self.commands;
        let at = line.time(None).map_err(Fault::invalid)?;
        let mut writes = Writes::default();
        let of = self.types.of_line(line)?;
        let (json, people) = self.people.encrypt(people, &line.data, &mut writes).await?;
        let mut event = of.read(line, json, people)?;
        if line.stream.as_ref().is_some_and(|it| it != event.stream.as_str()) {
            return Err(Fault::invalid(format!("its data belongs to the stream {}", event.stream)));
        }
        if event.payload.len() > node.limits.answer_bytes {
            let message = "its event is larger than `limits.answer_bytes`";
            return Err(Fault::new(FaultCode::AnswerTooLarge, message));
        }
        gate.admit_published(&event).await?;
        self.place((line, of), &mut event, &mut writes).await?;
        writes.events.push(event);
        writes.events.iter_mut().try_for_each(|event| mark_imported(node, event, at))?;
        Ok((at, writes))
    }

    /// Makes `event` the next of its stream, unless the aggregate could not fold it there.
    async fn place(
        &mut self,
        (line, of): (&Line, &EventType),
        event: &mut NewEvent,
        writes: &mut Writes,
    ) -> Result<(), Fault> {
        let stream = event.stream.clone();
        let forget_after = self.types.forget_after(of);
        let mut head = self.head(&stream, line).await?;
        let is_first = head.version == 0 || line.boundary == Some(LineBoundary::BeginAgain);
        head.has_ended = line.boundary == Some(LineBoundary::End);
        // The export of a forgotten stream has only its end.
        let may_be_forgotten = head.has_ended && forget_after.is_some();
        let misplaced = match of.place {
            None => Some(Fault::not_folded(&stream, of.name)),
            Some(StreamPlace::First) if !is_first => Some(Fault::stream_exists(&stream, of.name)),
            Some(StreamPlace::Later) if is_first && !may_be_forgotten => {
                Some(Fault::stream_absent(&stream))
            }
            _ => None,
        };
        if let Some(fault) = misplaced {
            return Err(Fault::invalid(fault.message()));
        }
        writes
            .conditions
            .push(Condition::StreamAt { stream: stream.clone(), version: head.version });
        head.version += 1;
        if line.boundary.is_some() {
            let boundary = if head.has_ended { Boundary::End } else { Boundary::BeginAgain };
            event.tags.push(boundary.tag());
            add_boundary(self.commands, (&stream, head.version), (boundary, forget_after), writes);
        }
        self.streams.insert(stream, head);
        Ok(())
    }

    /// Fails if `stream` has ended, or belongs to another tenant than that of `line`.
    async fn head(&self, stream: &StreamName, line: &Line) -> Result<Head, Fault> {
        let head = match self.streams.get(stream) {
            Some(head) => head.clone(),
            None => {
                let last = last_event(&*self.commands.node.journal, stream).await?;
                let (version, boundary) =
                    last.map_or((0, None), |it| (it.meta.version, it.boundary()));
                Head {
                    version,
                    has_ended: boundary == Some(Boundary::End),
                    tenant: line.tenant.clone(),
                }
            }
        };
        let tenant = line.tenant.as_deref();
        if tenant.is_some_and(|it| it.trim().is_empty()) {
            return Err(Fault::invalid("its tenant is blank"));
        }
        let gets_owner = self.commands.streams.tenants.admit(stream, tenant).await?.is_some();
        if gets_owner && head.tenant.is_some() && head.tenant != line.tenant {
            return Err(Fault::denied("an earlier line has begun its stream for another tenant"));
        }
        if head.has_ended { Err(Fault::stream_ended(stream)) } else { Ok(head) }
    }
}

fn context_of(line: &Line) -> Context {
    let mut context = Context::default();
    [context.tenant, context.principal, context.correlation] =
        [&line.tenant, &line.principal, &line.correlation].map(|it| it.as_deref().map(Arc::from));
    context
}
