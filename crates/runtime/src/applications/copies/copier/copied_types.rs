//! Decides which event types the copier requests from the source, given that two releases of the program may import
//! different types.
//!
//! The import's `ImportRecord` in the journal lists every type that any release has imported, and each leader copies
//! all of them. Suppose release 2 adds `Refunded` to the record, and release 1 then leads again, during the upgrade or
//! after a rollback. Release 1 copies `Refunded` too, so release 2 finds no gap.
//!
//! A type is copied only from the moment it is added to the record. If the cursor has already passed events of that
//! type, the start is refused, unless the import has the type in `events_from_now`. The leader repeats the check
//! before it adds the type, since a former release may have passed the first such event in the meantime.

use catga_journal::Journal;
use catga_journal::failpoints::Failpoint;
use catga_vocabulary::{Fault, FaultCode};

use super::Copier;
use crate::StartFault;
use crate::applications::bad_import;
use crate::applications::copies::cursor::Cursor;
use crate::applications::copies::event_type::EventType;
use crate::applications::copies::page::{CopiedEffect, Read, SourcePlace};
use crate::applications::copies::reader::{Importer, read_page};
use crate::base::context::NodeContext;
use crate::calls::{Calls, ImportRecord};
use crate::command::lineage::{Lineage, is_resumed};
use crate::maintenance::retention::importers::RECORD_INTERVAL;

impl Copier {
    /// Builds a `Read` that asks for everything that any release imports. The caller fills in where the read begins.
    ///
    /// This release's types come first, so each of them has the same index in `Read::events` as in `self.events`.
    pub(super) fn read_of(&self, record: &ImportRecord) -> Read {
        let own = self.events.0.iter().map(EventType::joined_names);
        let is_only_of_other_releases = |names: &&String| {
            self.events.0.iter().all(|own| !own.has_one_of(names))
                && !Failpoint::CopySkipsName.is_active()
        };
        let others = record.events.iter().filter(is_only_of_other_releases);

        Read {
            events: own.chain(others.cloned()).collect(),
            incarnation: record.incarnation.unwrap_or_default(),
            missed_upto: record.missed_upto,
            has_erasures: record.has_erasures,
            copy: record.copy_id(),
            ..Read::default()
        }
    }

    /// A clone of `record` that also lists the events and erasures that this release imports.
    pub(super) fn extended(&self, record: &ImportRecord) -> ImportRecord {
        let mut record = record.clone();
        for names in self.events.0.iter().map(EventType::joined_names) {
            if !record.events.contains(&names) {
                record.events.push(names);
            }
        }
        record.has_erasures |= self.has_erasures;
        record
    }

    /// Runs on a follower. Waits for a while, and then fails if the record still lacks something that this release
    /// imports. The leader adds its own imports to the record, so in that case the leader runs a release that imports
    /// less.
    pub(super) async fn check_leader_imports_all(&self, calls: &Calls) -> Result<(), Fault> {
        calls.node.host.sleep(RECORD_INTERVAL).await;
        let (_, record) = ImportRecord::of(&self.link, &calls.commands).await?;

        // Skip the check until the source has answered once, which sets `incarnation`. Before that, no leader extends
        // the record.
        if record.incarnation.is_some() && self.extended(&record) != record {
            return Err(Fault::internal(
                "the leader does not import all of these events; finish the upgrade",
            ));
        }
        Ok(())
    }

    /// Refuses the start if this release adds a type of which the copy has passed events.
    ///
    /// A node must start while its source is down, and a restored journal must make no calls. In both cases, the
    /// leader's own check keeps the copy from going on with a gap.
    pub(crate) async fn check_at_start(&self, node: &NodeContext) -> Result<(), StartFault> {
        let journal = &*node.journal;
        let application = &self.link.application;
        let record = ImportRecord::read(journal, application).await.map_err(StartFault::Journal)?;
        let added = self.added_types(journal, &record).await.map_err(StartFault::Journal)?;
        let Some(added) = added else { return Ok(()) };

        let lineage = Lineage::read(journal).await.map_err(StartFault::Journal)?;
        let may_call = lineage.restores().is_empty()
            || is_resumed(journal).await.map_err(StartFault::Journal)?;
        if may_call && self.has_passed(Importer::Starting(node), &record, &added).await == Ok(true)
        {
            return Err(bad_import(application, added.refusal()));
        }
        Ok(())
    }

    /// Returns a warning if only the source can tell whether the start is refused.
    pub(crate) async fn unchecked_types(
        &self,
        journal: &dyn Journal,
    ) -> Result<Option<String>, Fault> {
        let application = &self.link.application;
        let record = ImportRecord::read(journal, application).await?;
        let Some(added) = self.added_types(journal, &record).await? else { return Ok(None) };
        Ok(Some(format!(
            "this release adds the events `{}` to the import of `{application}`, which was not asked. If it has \
             earlier ones, the start is refused, unless their types are in `.events_from_now::<(…,)>()`",
            added.events.join("`, `")
        )))
    }

    /// Fails if this release adds a type to `record` of which the copy has passed events.
    pub(super) async fn check_added_types(
        &self,
        calls: &Calls,
        record: &ImportRecord,
    ) -> Result<(), Fault> {
        if let Some(added) = self.added_types(calls.journal(), record).await?
            && self.has_passed(Importer::Running(calls), record, &added).await?
        {
            return Err(Fault::internal(added.refusal()));
        }
        Ok(())
    }

    /// The types that this release adds to a copy that has begun, and of which it needs all events.
    async fn added_types(
        &self,
        journal: &dyn Journal,
        record: &ImportRecord,
    ) -> Result<Option<AddedTypes>, Fault> {
        let mut events = Vec::new();
        for own in &self.events.0 {
            let is_recorded = record.events.iter().any(|names| own.has_one_of(names));
            let begins_now = self.events_from_now.0.iter().any(|other| other.names == own.names);
            if !is_recorded && !begins_now {
                events.push(own.joined_names());
            }
        }
        // A `from_now` import has never promised earlier events.
        if events.is_empty() || !self.has_known_start(record) {
            return Ok(None);
        }
        let cursor = Cursor::read(journal, &self.cursor).await?;
        Ok(cursor.place.map(|place| AddedTypes { events, copied_upto: place.offset }))
    }

    /// Asks the source whether it has an event of the `added` types before the cursor, or has forgotten one.
    async fn has_passed(
        &self,
        importer: Importer<'_>,
        record: &ImportRecord,
        added: &AddedTypes,
    ) -> Result<bool, Fault> {
        // A page also has the ends of streams, which were not asked for.
        let is_passed = |effect: &CopiedEffect| {
            effect.place.offset <= added.copied_upto
                && effect.events.iter().any(|event| event.asked_as.is_some())
        };
        let mut after = SourcePlace::at_offset(record.begins_after);
        while after.offset < added.copied_upto {
            let read = Read {
                events: added.events.clone(),
                after: Some(after),
                stored: added.copied_upto,
                has_erasures: false,
                ..self.read_of(record)
            };
            match read_page(&self.link, importer, read).await {
                Ok(page) if page.effects.iter().any(is_passed) => return Ok(true),
                // The history of the source ends before the cursor.
                Ok(page) if page.upto.offset <= after.offset => break,
                Ok(page) => after = page.upto,
                Err(fault) if fault.code() == FaultCode::Forgotten => return Ok(true),
                Err(fault) => return Err(fault),
            }
        }
        Ok(false)
    }
}

/// The types that a release adds to an import.
struct AddedTypes {
    /// The joined names of each type.
    events: Vec<String>,
    /// The offset in the source up to which the copy has skipped these types.
    copied_upto: u64,
}

impl AddedTypes {
    fn refusal(&self) -> String {
        format!(
            "this release adds the events `{}`, and the source has earlier ones, which would never be copied. \
             If no read model, subscriber or saga needs those, import their types with `.events_from_now::<(…,)>()`",
            self.events.join("`, `")
        )
    }
}
