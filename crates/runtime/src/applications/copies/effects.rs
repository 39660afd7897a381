//! Turns a page of effects from the source (the exporting application) into effects for this application's journal.
//!
//! Each effect of the source becomes one local effect, with the same events, time and context. The local effect also
//! erases the people whom the original erased, and moves the cursor, which records how far the copying has come. The
//! translation stops at an event that this release cannot decode, so that such an event does not enter the journal.

use std::collections::{BTreeMap, BTreeSet};

use catga_vocabulary::{
    Boundary, Context, EventMeta, Fault, FaultCode, NewEvent, Position, RecordedEvent, StreamName,
    Tag, Timestamp,
};

use super::copier::Copier;
use super::cursor::Moved;
use super::page::{CopiedEffect, CopiedEvent, Page};
use crate::base::context::last_event;
use crate::base::tenant_rules::TenantScope;
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::jobs::Cause;
use crate::command::people::check_unshared;
use crate::command::people::keys::{RecordedPerson, person_erased};
use crate::command::streams::boundaries::add_boundary;

/// An effect for the importer's journal that is not committed yet.
pub(super) struct LocalEffect {
    pub(super) at: Timestamp,
    pub(super) context: Context,
    pub(super) writes: Writes,
    pub(super) cause: Option<Cause>,
}

/// The local effects of one page.
pub(super) struct TranslatedPage {
    /// The effects before the first one that could not be translated.
    pub(super) effects: Vec<LocalEffect>,
    /// `Ok` if the whole page was translated; otherwise the fault of the first effect that could not be.
    pub(super) rest: Result<(), Fault>,
}

/// Translates one page. It tracks what the earlier effects of the page change, since they are not in the journal yet.
struct Translation<'a> {
    copier: &'a Copier,
    commands: &'a Commands,
    /// The version in this journal of each stream that has a boundary (see `is_boundary`) in this page. It includes the
    /// events translated so far.
    versions: BTreeMap<StreamName, u64>,
    /// The people whom an earlier effect of the page erases.
    erased: BTreeSet<String>,
}

/// Translates the effects of `page` in order, until one of them fails.
pub(super) async fn of_page(
    copier: &Copier,
    commands: &Commands,
    page: Page,
) -> Result<TranslatedPage, Fault> {
    let mut translation =
        Translation { copier, commands, versions: BTreeMap::new(), erased: BTreeSet::new() };
    // Look up the local version of each stream that has a boundary in this page. A boundary is recorded with its
    // version in this journal, which may differ from its version in the source.
    for event in page.effects.iter().flat_map(|effect| &effect.events) {
        if is_boundary(event) {
            let stream = StreamName::from_stored(event.stream.as_str());
            let last = last_event(&*commands.node.journal, &stream).await?;
            translation.versions.insert(stream, last.map_or(0, |last| last.meta.version));
        }
    }

    let mut effects = Vec::new();
    for effect in page.effects {
        match translation.translate(effect).await {
            Ok(effect) => effects.push(effect),
            Err(fault) => return Ok(TranslatedPage { effects, rest: Err(fault) }),
        }
    }
    Ok(TranslatedPage { effects, rest: Ok(()) })
}

/// True if `event` is a boundary: it ends its stream or begins it again, so that the earlier events may be forgotten.
fn is_boundary(event: &CopiedEvent) -> bool {
    event.tags.iter().any(|tag| Boundary::of_tag(&Tag::from_stored(tag.as_str())).is_some())
}

impl Translation<'_> {
    async fn translate(&mut self, effect: CopiedEffect) -> Result<LocalEffect, Fault> {
        let mut writes = Writes::default();
        for event in effect.events {
            let event = self.checked_event(event).map_err(|why| {
                let message = format!(
                    "cannot read an event at offset {} of the source: {why}; deploy a release that reads it",
                    effect.place.offset
                );
                Fault::new(FaultCode::Unreadable, message)
            })?;
            self.count_and_add_boundary(&event, &mut writes);
            writes.events.push(event);
        }
        self.commands.gate.admit_copied(&writes.events).await?;

        for mut person in effect.erased {
            // The two applications may have stored a tenant's person under different ids.
            let (plain_id, tenant) = catga_vocabulary::split_owner(&person);
            let tenant = tenant.map(String::from).or_else(|| effect.context.tenant.clone());
            if tenant.is_some() && self.commands.node.has_tenants() {
                let scope = TenantScope::Of(tenant.as_deref().map(Into::into));
                check_unshared(self.commands, plain_id, &scope).await?;
                person = self.commands.streams.person_to_erase(plain_id, &scope).await?;
            }

            // A person is erased only once. Otherwise two applications that import each other would pass one erasure
            // back and forth for ever.
            let is_erased = matches!(
                self.commands.people.recorded_person(&person).await?,
                RecordedPerson::Erased
            );
            if !is_erased && self.erased.insert(person.clone()) {
                let reason = format!("erased by {}", self.copier.link.application);
                let (event, records) = person_erased(&person, tenant.as_deref(), &reason);
                writes.events.push(event);
                writes.records.extend(records);
            }
        }

        // The cursor event must come last. `commit_chain` makes the next effect of the page conditional on the last
        // event of this effect.
        writes.events.push(Moved { to: effect.place, is_copy: true }.to_event(&self.copier.cursor));
        Ok(LocalEffect {
            at: Timestamp::from_millis(effect.at_ms),
            context: effect.context.to_context(),
            writes,
            cause: effect.cause.map(|cause| Cause::of_remote_work(*cause)),
        })
    }

    /// Converts `event`. Fails if it belongs to one of Catga's internal streams, or if this release imports its type
    /// but cannot decode it.
    fn checked_event(&self, event: CopiedEvent) -> Result<NewEvent, String> {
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

        // `asked_as` is an index into the event types that were requested from the source. That list begins with this
        // release's types, followed by those that only other releases import. An event of the latter is copied without
        // a check.
        if let Some(own) = asked_as.and_then(|index| self.copier.events.0.get(index as usize)) {
            // The check takes a recorded event, so the position, the version and the time are placeholders.
            let meta =
                EventMeta::new(Position::default(), event.stream.clone(), 1, Timestamp::default());
            let name = event.name.as_ref().into();
            let payload = event.payload.clone();
            let tags = event.tags.as_slice().into();
            let copy = RecordedEvent { name, schema, payload, tags, meta };
            own.check(&copy)
                .map_err(|why| format!("`{}` in version {schema}: {why}", event.name))?;
            self.commands.releases.catalog.admit_copy(own.message.id, own.shape, &copy);
        }
        Ok(event)
    }

    /// Increments the version of the event's stream, if `versions` tracks that stream. If `event` is a boundary, also
    /// adds the boundary's records to `writes`.
    fn count_and_add_boundary(&mut self, event: &NewEvent, writes: &mut Writes) {
        let Some(version) = self.versions.get_mut(&event.stream) else { return };
        *version += 1;
        let Some(boundary) = event.boundary() else { return };
        add_boundary(
            self.commands,
            &event.stream,
            *version,
            boundary,
            self.copier.forget_after,
            writes,
        );
    }
}
