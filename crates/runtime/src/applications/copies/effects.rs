//! Makes the local effects of a page.

use catga_core::sorted::{VecMap, VecSet};
use catga_core::{
    Boundary, Context, EventMeta, Fault, FaultCode, NewEvent, Position, RecordedEvent, StreamName,
    Tag, Timestamp,
};

use super::copier::Copy;
use super::cursor::Moved;
use super::page::{CopiedEffect, CopiedEvent, Page};
use crate::base::context::{Feature, last_event};
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::people::keys::{RecordedPerson, person_erased};
use crate::command::sends::Cause;
use crate::command::streams::boundaries::add_boundary;

/// One effect of the importer.
pub(super) struct LocalEffect {
    pub(super) at: Timestamp,
    pub(super) context: Context,
    pub(super) writes: Writes,
    pub(super) cause: Option<Cause>,
}

struct Translation<'a> {
    copy: &'a Copy,
    commands: &'a Commands,
    /// The local version of each stream that has a boundary in the page.
    versions: VecMap<StreamName, u64>,
    erased: VecSet<String>,
}

/// The effects before the first effect that this release cannot read, and the fault of that effect.
pub(super) async fn of_page(
    copy: &Copy,
    commands: &Commands,
    page: Page,
) -> Result<(Vec<LocalEffect>, Result<(), Fault>), Fault> {
    let mut translation =
        Translation { copy, commands, versions: VecMap::new(), erased: VecSet::new() };
    for event in page.effects.iter().flat_map(|effect| &effect.events) {
        if event.tags.iter().any(|tag| Boundary::of_tag(&Tag::from_stored(tag.as_str())).is_some())
        {
            let stream = StreamName::from_stored(event.stream.as_str());
            let last = last_event(&*commands.node.journal, &stream).await?;
            translation.versions.insert(stream, last.map_or(0, |it| it.meta.version));
        }
    }
    let mut effects = Vec::new();
    for effect in page.effects {
        match translation.effect(effect).await {
            Ok(effect) => effects.push(effect),
            Err(fault) => return Ok((effects, Err(fault))),
        }
    }
    Ok((effects, Ok(())))
}

impl Translation<'_> {
    async fn effect(&mut self, effect: CopiedEffect) -> Result<LocalEffect, Fault> {
        let mut writes = Writes::default();
        for event in effect.events {
            let event = self.checked(event).map_err(|why| {
                let message = format!(
                    "cannot read an event at offset {} of the source: {why}; deploy a release that reads it",
                    effect.place.offset
                );
                Fault::new(FaultCode::Unreadable, message)
            })?;
            self.add_boundary(&event, &mut writes)?;
            writes.events.push(event);
        }
        self.commands.gate.admit_copied(&writes.events).await?;
        for person in effect.erased {
            // Otherwise two applications that import each other would repeat an erasure for ever.
            let is_erased = matches!(
                self.commands.people.recorded_person(&person).await?,
                RecordedPerson::Erased
            );
            if !is_erased && self.erased.insert(person.clone()) {
                let (event, records) =
                    person_erased(&person, &format!("erased by {}", self.copy.link.application));
                writes.events.push(event);
                writes.records.extend(records);
            }
        }
        writes.events.push(Moved { to: effect.place, is_copy: true }.to_event(&self.copy.cursor));
        Ok(LocalEffect {
            at: Timestamp::from_millis(effect.at_ms),
            context: effect.context.to_context(),
            writes,
            cause: effect.cause.map(|it| Cause::of_remote_job(*it)),
        })
    }

    fn checked(&self, event: CopiedEvent) -> Result<NewEvent, String> {
        let CopiedEvent { stream, name, schema, payload, tags, asked_as } = event;
        let tags: Vec<_> = tags.into_iter().map(Tag::from_stored).collect();
        let event = NewEvent {
            stream: StreamName::from_stored(stream),
            name: name.into(),
            schema,
            tags,
            payload,
        };
        if event.stream.category().starts_with("catga.") {
            return Err(format!("`{}` is in a stream of Catga itself", event.name));
        }
        // The read lists the types of this release first. Only other releases have the rest.
        if let Some(own) = asked_as.and_then(|index| self.copy.events.0.get(index as usize)) {
            let meta =
                EventMeta::new(Position::default(), event.stream.clone(), 1, Timestamp::default());
            let name = event.name.as_ref().into();
            let payload = event.payload.clone();
            let checked =
                own.check(&RecordedEvent { name, schema, payload, tags: [].into(), meta });
            checked.map_err(|why| format!("`{}` in version {schema}: {why}", event.name))?;
        }
        Ok(event)
    }

    fn add_boundary(&mut self, event: &NewEvent, writes: &mut Writes) -> Result<(), Fault> {
        let Some(version) = self.versions.get_mut(&event.stream) else { return Ok(()) };
        *version += 1;
        let Some(boundary) = event.boundary() else { return Ok(()) };
        if !self.commands.node.has(Feature::Forgetting) {
            let message = "a copied stream ends, which needs engine version 5; upgrade all members";
            return Err(Fault::new(FaultCode::UpgradePending, message));
        }
        let retention = (boundary, self.copy.forget_after);
        add_boundary(self.commands, (&event.stream, *version), retention, writes);
        Ok(())
    }
}
