//! Checks that a program can read a whole history, and takes samples of its events.

mod check;
mod event_types;
mod readers;
mod sample;
mod shards;
#[cfg(feature = "sqlite")]
mod table_fold;
mod tenants;
mod view_fold;
mod view_type;
mod without_ended;

use std::path::Path;
use std::sync::Arc;

use catga_host::{Disk, Files};
use catga_journal::{DumpedEffect, Which};
use catga_vocabulary::{Fault, FaultCode, RecordedEvent};

pub use self::check::{CheckedEvents, EventCheck, UnreadableEvent, check_events};
pub use self::readers::EventReaders;
pub use self::sample::{SampledEvent, sample_events};
pub use self::shards::check_shards;
pub use self::tenants::TenantSurvey;
pub use self::without_ended::{Rebuild, RebuiltView, check_without_ended};

/// The maximum number of different events in a history, by name and version.
const KINDS_MAX: usize = 10_000;

/// The prefix of the stream categories that are reserved for the framework.
const RESERVED: &str = "catga.";

/// Passes each event of the program in `dir`, a data directory or a directory of backups, to `each`, in order,
/// until that returns false. `which` chooses a backup.
fn read_events(
    dir: &Path,
    which: Option<Which>,
    each: &mut dyn FnMut(RecordedEvent) -> bool,
) -> Result<(), Fault> {
    read_all_events(dir, which, &mut |event| is_reserved(&event) || each(event))
}

/// True for an event in one of Catga's own streams.
fn is_reserved(event: &RecordedEvent) -> bool {
    event.meta.stream.category().starts_with(RESERVED)
}

/// As [`read_events`], with the events of Catga's own streams.
fn read_all_events(
    dir: &Path,
    which: Option<Which>,
    each: &mut dyn FnMut(RecordedEvent) -> bool,
) -> Result<(), Fault> {
    read_all_effects(dir, which, &mut |effect| effect.events.into_iter().all(&mut *each))
}

/// As [`read_all_events`], for whole effects.
fn read_all_effects(
    dir: &Path,
    which: Option<Which>,
    each: &mut dyn FnMut(DumpedEffect) -> bool,
) -> Result<(), Fault> {
    let files: Arc<dyn Files> = Arc::new(Disk);
    let unreadable = |why: String| Fault::new(FaultCode::Unreadable, why);
    // `inspect` reports a directory that cannot be listed.
    if let Some(backups) = super::backups_in(&*files, dir) {
        let read = backups.effects(&files, which.unwrap_or_default(), each);
        return read.map_err(|error| unreadable(error.to_string()));
    }
    super::read_effects(&files, dir, which, each)
}

/// The error for a history with too many kinds of events.
fn too_many_kinds() -> Fault {
    let why = format!(
        "the history has more than {KINDS_MAX} different events, by name and version: a name must not contain \
         data"
    );
    Fault::new(FaultCode::Unreadable, why)
}
