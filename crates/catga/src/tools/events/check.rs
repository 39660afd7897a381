use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;

use catga_journal::Which;
use catga_vocabulary::{Position, RecordedEvent, StreamName};

use super::tenants::{self, TenantSurvey};
use super::{EventReaders, KINDS_MAX, is_reserved, read_all_events, too_many_kinds};
use crate::Error;

/// A recorded event that the program cannot read.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UnreadableEvent {
    /// The position of its effect.
    pub position: Position,
    /// Its stream.
    pub stream: StreamName,
    /// Its version in the stream, from 1.
    pub version: u64,
    /// Its name.
    pub name: Arc<str>,
    /// The schema version of its payload.
    pub schema: u32,
    /// Why it cannot be read.
    pub reason: String,
}

/// The result of [`check_events`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct EventCheck {
    /// The counts by the name and the schema version of the events.
    pub events: BTreeMap<(Arc<str>, u32), CheckedEvents>,
    /// The categories of streams for which the program named no aggregate. Only projections and subscribers
    /// were checked there.
    pub without_aggregate: BTreeSet<String>,
    /// `None` if the history has no tenants, and the readers [declare](EventReaders::separate_tenants) none.
    pub tenants: Option<TenantSurvey>,
}

/// The number of events of one name and version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CheckedEvents {
    /// All events.
    pub count: u64,
    /// The events that the program cannot read.
    pub unreadable: u64,
}

impl EventCheck {
    /// The counts of all events together.
    pub fn total(&self) -> CheckedEvents {
        self.events.values().fold(CheckedEvents::default(), |total, events| CheckedEvents {
            count: total.count + events.count,
            unreadable: total.unreadable + events.unreadable,
        })
    }
}

/// Reads every recorded event in `dir` with the types of a program, and passes each unreadable event to `report`.
/// `dir` is the data directory of a stopped node, or a directory of backups. `which` selects the backup, by default
/// the latest.
///
/// Events are decoded and upcast, and their order in their streams is checked. Fold methods are not called. Memory use
/// does not depend on the length of the history. A history with tenants is read a second time, for a [`TenantSurvey`].
///
/// ```no_run
/// # fn readers() -> catga::tools::EventReaders { catga::tools::EventReaders::new() }
/// let check = catga::tools::check_events("/backups/shop", None, &readers(), |event| {
///     println!("`{}` at {}: {}", event.name, event.position, event.reason);
///     Ok(())
/// })?;
/// assert_eq!(check.total().unreadable, 0);
/// # Ok::<_, catga::Error>(())
/// ```
///
/// # Errors
/// When `dir` is not a data or backup directory, is in use or is corrupt; when an aggregate or a projection does not
/// declare the events it folds; or when `report` fails.
pub fn check_events(
    dir: impl AsRef<Path>,
    which: Option<Which>,
    readers: &EventReaders,
    mut report: impl FnMut(&UnreadableEvent) -> io::Result<()>,
) -> Result<EventCheck, Error> {
    if !readers.silent().is_empty() {
        let why = format!(
            "{} named no events, so it cannot be checked: implement `visit_events`, as `#[aggregate]` and \
             `#[projection]` do",
            readers.silent().join(" and ")
        );
        return Err(io::Error::new(io::ErrorKind::InvalidInput, why).into());
    }
    let mut check = EventCheck::default();
    let mut reported = Ok(());
    let mut has_room = true;
    let mut has_tenants = readers.tenants().are_separate;
    read_all_events(dir.as_ref(), which, &mut |event| {
        has_tenants |= event.meta.tenant.is_some() || &*event.name == tenants::ASSIGNED;
        if is_reserved(&event) {
            return true;
        }
        if let Some(unreadable) = check.add(readers, event) {
            reported = report(&unreadable);
        }
        has_room = check.events.len().max(check.without_aggregate.len()) <= KINDS_MAX;
        has_room && reported.is_ok()
    })?;
    reported?;
    if !has_room {
        return Err(too_many_kinds().into());
    }
    if has_tenants {
        check.tenants = Some(tenants::survey(dir.as_ref(), which, readers)?);
    }
    Ok(check)
}

impl EventCheck {
    /// Counts the event, and returns it if it cannot be read.
    fn add(&mut self, readers: &EventReaders, event: RecordedEvent) -> Option<UnreadableEvent> {
        let category = event.meta.stream.category();
        if !readers.has_aggregate(category) && !self.without_aggregate.contains(category) {
            self.without_aggregate.insert(category.to_owned());
        }
        let read = readers.read(&event);
        let events = self.events.entry((Arc::clone(&event.name), event.schema)).or_default();
        events.count += 1;
        let reason = read.err()?;
        events.unreadable += 1;
        let RecordedEvent { name, schema, meta, .. } = event;
        let position = meta.position;
        let stream = meta.stream;
        let version = meta.version;
        Some(UnreadableEvent { position, stream, version, name, schema, reason })
    }
}
