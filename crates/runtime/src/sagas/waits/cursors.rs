//! Keeps the cursors of a saga, so that each wait begins after the last event that the saga has received.
//!
//! A **cursor** marks the last event of one type that a saga has received from one stream, such as the last `Paid` of
//! `order/17`. A saga has its cursors in its history, and the event that begins a run copies them from the former run.
//! Cursors become separate records in two cases: when there are too many to copy, and when child sagas must see them.
//!
//! A **family** is a saga without a parent, its **root**, together with all its descendants. The records of a family
//! are `catga.agenda/cursor/FAMILY/NAME/VERSION/SAGA`, and sort with the newest version first. A saga reads its own
//! records. A child also reads the records that the family wrote before the child began. For example, if a parent has
//! received the first payment and then begins a child, the child gets the second payment.
//!
//! The root removes all records of the family before it ends.

use catga_journal::Journal;
use catga_vocabulary::{Fault, StreamName, payload_hash};

use crate::command::jobs::Cause;
use crate::command::stored::{derived_key, encode};
use crate::sagas::records::event::{EventCursor, Plan, RunStart, SagaChange, StepKind};
use crate::sagas::records::instance::Instance;
use crate::scheduler::listing::RecordScan;
use crate::scheduler::pointer::PREFIX;
use crate::scheduler::time::Now;

/// A new run copies at most this many cursors from the former run.
const COPIED_MAX: usize = 32;

/// One effect removes at most this many cursor records.
const REMOVED_MAX: usize = 1024;

/// What a saga knows about the cursor records that it must remove before it ends.
///
/// | state | next state | when |
/// |---|---|---|
/// | `Absent` | `Possible` | the root begins a child, stores its cursors, or finds a record of its family |
/// | `Possible` | `Absent` | the root finds no record, or removes all records in one effect |
/// | `Possible`, `RemovedBelow` | `RemovedBelow` | the root removes some records, and more are left |
/// | `RemovedBelow` | `Absent` | the root removes the last records |
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) enum CursorRecords {
    /// The family has no records, or this saga is not the root.
    #[default]
    Absent,
    /// The family may have records.
    Possible,
    /// The records that sort before this key have been removed, and more may be left.
    RemovedBelow(String),
}

impl Instance {
    /// The cursor after which the wait `plan` sees events.
    ///
    /// `event_names` has the current and the former names of the awaited event, since an earlier release may have
    /// stored the cursor under any of them.
    pub(crate) async fn event_cursor(
        &self,
        journal: &dyn Journal,
        plan: &Plan,
        event_names: &[impl AsRef<str> + Sync],
    ) -> Result<EventCursor, Fault> {
        let began = &self.history.began;
        let names: Vec<_> =
            event_names.iter().map(|name| plan.cursor_name(name.as_ref())).collect();

        // Look in the history first, and read the records only if it has no cursor. A cursor in the history is always
        // newer than any record that this saga may use.
        let mut cursors: Vec<_> =
            names.iter().filter_map(|name| began.cursors.get(name).copied()).collect();
        let may_have_records = began.family.is_some() || self.history.has_stored_cursors;
        if cursors.is_empty() && may_have_records {
            for name in &names {
                cursors.extend(self.stored_cursor(journal, name).await?);
            }
        }

        // Without any cursor, the wait begins at the saga's cause: the event or command that has led to the saga.
        let at_cause = EventCursor {
            offset: self.events_from().unwrap_or_default(),
            version: began.cause.as_ref().map_or(0, |cause| cause.version_in(&plan.target, &names)),
        };
        Ok(cursors.into_iter().max_by_key(|cursor| cursor.version).unwrap_or(at_cause))
    }

    /// Prepares the start of a child that begins in the next effect, so that the child gets only the events that its
    /// family has not received.
    ///
    /// Only `cause` and `family` of the result are set. The caller fills in the rest.
    pub(crate) fn start_of_child(&mut self) -> RunStart {
        let began = &self.history.began;
        let Some(mut cause) = began.cause.clone() else {
            // This saga was stored without a cause, and without the events that its children have received. With an
            // empty cause, the child gets only the events since its own start.
            return RunStart { cause: Some(Cause::default()), ..RunStart::default() };
        };
        cause.offset = self.events_from();
        cause.add(&began.input.name);
        self.skip_remote(&mut cause);

        let family = Some(self.family().to_owned());
        // Only a root has cursors left to store: it puts that off until a child needs them. A child stores each cursor
        // as soon as it receives the event.
        if self.is_root() {
            self.cursor_records = CursorRecords::Possible;
            for name in std::mem::take(&mut self.history.unshared_cursors) {
                self.store_cursor(&name);
            }
        }
        RunStart { cause: Some(cause), family, ..RunStart::default() }
    }

    /// If this saga is a child, stores the cursor of the wait `step`, which has just received an event. Later children
    /// of the family then skip that event.
    pub(crate) fn share_cursor(&mut self, step: u32) {
        if !self.is_root() {
            let plan = &self.history.step(step).plan;
            self.store_cursor(&plan.cursor_name(&plan.operation));
        }
    }

    /// Records `began` as the start of the next run.
    ///
    /// If there are many cursors, they become records. Otherwise each run would copy the cursors of all runs before it.
    pub(crate) fn begin_run(&mut self, now: Now, mut began: RunStart) {
        let has_too_many = began.cursors.len() > COPIED_MAX;
        let has_stored_cursors = has_too_many || self.history.has_stored_cursors;
        if has_too_many {
            let names = std::mem::take(&mut began.cursors).into_keys();
            // Only a root needs to store them. A child has stored each cursor when it received the event.
            if began.family.is_none() {
                self.cursor_records = CursorRecords::Possible;
                for name in names {
                    self.store_cursor(&name);
                }
            }
        }

        self.push(now.wall, 0, SagaChange::Began(Box::new(began)));
        if has_stored_cursors {
            self.push(now.wall, 0, SagaChange::CursorsStored(()));
        }
    }

    /// The initial [`CursorRecords`] state of a saga that was just loaded. It is derived from the history, without a
    /// read.
    pub(crate) fn cursor_records_at_load(&self) -> CursorRecords {
        let has_earlier_runs = self.history.began.run > 0;
        let mut steps = self.history.steps.iter();
        let may_exist = self.is_root()
            && !self.has_ended()
            && (has_earlier_runs || steps.any(|step| step.plan.kind() == StepKind::Child));
        if may_exist { CursorRecords::Possible } else { CursorRecords::Absent }
    }

    /// Finds out whether the family of this root has records. Once no saga needs them, removes a page of them in the
    /// next effect.
    ///
    /// The caller must first read which children have ended, since a child writes records until it ends.
    pub(crate) async fn tidy_cursors(&mut self, journal: &dyn Journal) -> Result<(), Fault> {
        let history = &self.history;
        let is_absent = self.cursor_records == CursorRecords::Absent;
        if !self.is_root() || (is_absent && history.children.is_empty()) {
            return Ok(());
        }

        let prefix = self.prefix_of_family();
        let are_still_needed = history.answer().is_none() || !history.children.is_empty();
        if are_still_needed {
            let page = journal.records(&prefix, &prefix, 1).await?;
            let is_empty = page.records.is_empty() && page.next.is_none();
            self.cursor_records =
                if is_empty { CursorRecords::Absent } else { CursorRecords::Possible };
            return Ok(());
        }

        let from = match &self.cursor_records {
            CursorRecords::RemovedBelow(key) => key,
            CursorRecords::Absent | CursorRecords::Possible => &prefix,
        };
        let page = journal.records(&prefix, from, REMOVED_MAX).await?;
        for (key, _) in page.records {
            self.pending.delete(key);
        }
        self.cursor_records = page.next.map_or(CursorRecords::Absent, CursorRecords::RemovedBelow);
        Ok(())
    }

    /// Reads the newest record of the cursor `name` that this saga has written or has inherited from its family.
    async fn stored_cursor(
        &self,
        journal: &dyn Journal,
        name: &str,
    ) -> Result<Option<EventCursor>, Fault> {
        // A child inherits the records that were written up to its own start. A root inherits none.
        let inherits_upto = if self.is_root() { None } else { self.history.began.events_from };
        let prefix = self.prefix_of_cursor(name);
        let own_suffix = self.suffix_of_saga();

        let mut scan = RecordScan::new(journal, &prefix, "");
        while let Some(found) = scan.next::<EventCursor>().await? {
            let is_inherited = inherits_upto.is_some_and(|start| found.offset.0 <= start);
            if is_inherited || found.name.ends_with(&own_suffix) {
                return Ok(Some(found.record));
            }

            // If the event of this record came after this child began, skip the other records of that event. Many
            // siblings may have written one, and this child inherits none of them. But do not skip if this saga has
            // stored cursors in an earlier run, since one of the records may then be its own.
            //
            // `VERSION0` sorts after every `VERSION/SAGA`, since `0` follows `/` in ASCII.
            if !self.history.has_stored_cursors && inherits_upto < Some(found.record.offset) {
                let after_event = format!("{:016x}0", !found.record.version);
                scan = RecordScan::new(journal, &prefix, &after_event);
            }
        }
        Ok(None)
    }

    /// Adds the record of the cursor `name` to the next effect.
    fn store_cursor(&mut self, name: &str) {
        let cursor = self.history.began.cursors[name];
        let key = self.prefix_of_event(name, cursor) + &self.suffix_of_saga();
        self.pending_bytes += key.len();
        self.pending.put(StreamName::from_stored(key), encode(&cursor));
    }

    /// The name of this saga's family, which is the name of the root.
    pub(crate) fn family(&self) -> &str {
        self.history.began.family.as_deref().unwrap_or(self.id.name())
    }

    /// True unless this saga shares the cursors of a parent.
    pub(super) fn is_root(&self) -> bool {
        self.history.began.family.is_none()
    }

    /// `catga.agenda/cursor/FAMILY/`.
    pub(super) fn prefix_of_family(&self) -> String {
        format!("{PREFIX}cursor/{}/", derived_key(self.family()))
    }

    /// `catga.agenda/cursor/FAMILY/NAME/`.
    fn prefix_of_cursor(&self, name: &str) -> String {
        format!("{}{}/", self.prefix_of_family(), derived_key(name))
    }

    /// `catga.agenda/cursor/FAMILY/NAME/VERSION`, the key prefix shared by the records of all family members that have
    /// received `event`.
    pub(super) fn prefix_of_event(&self, name: &str, event: EventCursor) -> String {
        // The bits of the version are inverted, so that the newest event sorts first.
        format!("{}{:016x}", self.prefix_of_cursor(name), !event.version)
    }

    /// `/SAGA`, which ends the key of each record that this saga writes.
    fn suffix_of_saga(&self) -> String {
        format!("/{:016x}", payload_hash(self.id.name().as_bytes()))
    }
}
