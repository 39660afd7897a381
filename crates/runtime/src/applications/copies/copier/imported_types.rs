//! Decides which event types the copier requests from the source, given that two releases of the program may import
//! different types.
//!
//! The import's `ImportRecord` in the journal lists every type that any release has imported, and each leader copies
//! all of them. Suppose release 2 adds `Refunded` to the record, and release 1 then leads again, during the upgrade or
//! after a rollback. Release 1 copies `Refunded` too, so release 2 finds no gap.
//!
//! A type is copied only from the moment it is added to the record. If the cursor has already passed events of that
//! type, a finding reports them as missing.

use catga_core::{Fault, FaultCode};
use catga_journal::failpoints::Failpoint;

use super::Copier;
use crate::FindingCode;
use crate::applications::copies::cursor::Cursor;
use crate::applications::copies::event_type::EventType;
use crate::applications::copies::page::{Read, SourcePlace};
use crate::applications::copies::reader::read_page;
use crate::calls::{Calls, ImportRecord};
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

    /// Reports a finding if the cursor has already passed events of the types that this release adds to `record`.
    pub(super) async fn report_gap(
        &self,
        calls: &Calls,
        record: &ImportRecord,
    ) -> Result<(), Fault> {
        let node = &calls.node;
        let is_new = |own: &&EventType| record.events.iter().all(|names| !own.has_one_of(names));
        let events: Vec<_> =
            self.events.0.iter().filter(is_new).map(EventType::joined_names).collect();
        let cursor = Cursor::read(&*node.journal, &self.cursor).await?;
        let Some(passed) = cursor.place else { return Ok(()) };
        // There is nothing to report without new types, or for a `from_now` import, which never promised earlier
        // events.
        if events.is_empty() || !self.has_known_start(record) {
            return Ok(());
        }

        // Ask the source for the first event of the new types, and compare its offset with the cursor.
        let after = Some(SourcePlace::at_offset(record.begins_after));
        let names = events.join("`, `");
        let stored = passed.offset;
        let read = Read { events, after, stored, has_erasures: false, ..self.read_of(record) };
        let has_gap = match read_page(&self.link, calls, read).await {
            Ok(page) => match page.effects.first() {
                Some(first) => first.place.offset <= passed.offset,
                // The source found none. If its search ended before it reached the cursor, assume a gap anyway.
                None => page.upto.offset < passed.offset,
            },
            Err(fault) if fault.code() == FaultCode::Forgotten => true,
            Err(fault) => return Err(fault),
        };

        if has_gap {
            let application = &self.link.application;
            let message = format!(
                "`{names}` of `{application}` is copied from now on, and earlier ones are missing here; check the views \
                 that fold them, and cancel the sagas that wait for one"
            );
            let finding = FindingCode::CopyIncomplete.finding(message);
            node.findings.warn(finding.with("application", application));
        }
        Ok(())
    }
}
