//! The background task that copies the events of one imported application, the *source*, into this journal.
//!
//! The task runs on every node, but copies only while its node leads. Each round reads one page of effects from the
//! source, and commits them together with the new *cursor*: the place in the source's history up to which everything is
//! copied. The commit requires that the cursor has not moved meanwhile, so a former leader cannot copy a page a second
//! time.
//!
//! # Which types are copied
//!
//! The import's `ImportRecord` in the journal lists every type that any release has imported, and each leader copies
//! all of them. Suppose release 2 adds `Refunded` to the record, and release 1 then leads again, during the upgrade or
//! after a rollback. Release 1 copies `Refunded` too, so release 2 finds no gap.
//!
//! A type is copied only from the moment it is added to the record. If the cursor has already passed events of that
//! type, the start is refused, unless the import has the type in `events_from_now`. The leader repeats the check
//! before it adds the type, since a former release may have passed the first such event in the meantime.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use catga_journal::Journal;
use catga_journal::failpoints::Failpoint;
use catga_vocabulary::{Context, Fault, FaultCode, Offset, StreamName, Timestamp};

use super::cursor::{self, Cursor, Moved};
use super::effects::{self, LocalEffect, TranslatedPage};
use super::event_type::{EventType, EventTypes};
use super::page::{CopiedEffect, Page, Read, SourcePlace};
use super::reader::{Importer, read_page};
use crate::StartFault;
use crate::applications::bad_import;
use crate::base::context::{NodeContext, leadership_changed};
use crate::base::race::unless;
use crate::base::supervisor::WorkKind;
use crate::calls::{Calls, ImportRecord, Link};
use crate::command::commit::{InternalEffect, Writes};
use crate::command::lineage::{Lineage, is_resumed};
use crate::maintenance::retention::importers::RECORD_INTERVAL;

/// Copies the events of one imported application, and optionally repeats its erasures of personal data.
pub(crate) struct Copier {
    pub(crate) link: Arc<Link>,
    /// The types of events that this release imports.
    pub(crate) events: EventTypes,
    /// Those of `events` whose earlier events may be missing.
    pub(crate) events_from_now: EventTypes,
    /// The stream that stores the cursor.
    pub(crate) cursor: StreamName,
    /// True for `Import::from_now`: the events that the source recorded before the first read are not copied.
    pub(crate) begins_now: bool,
    /// True for `Import::erase_with_source`: when the source erases a person, this application does so too.
    pub(crate) has_erasures: bool,
    /// How long to keep the earlier events of a copied stream once that stream has ended or begun again; `None` keeps
    /// them for ever.
    pub(crate) forget_after: Option<Duration>,
    /// How far the copy is behind: the age of the newest effect in the last page. It grows while the copy fails, and is
    /// zero on a follower.
    pub(crate) lag_ms: AtomicU64,
}

/// How far past the recorded cursor the copier has read without finding anything to copy.
///
/// Such progress is kept in memory and recorded only now and then, because each write of the cursor costs an effect.
#[derive(Clone, Copy)]
struct UnrecordedProgress {
    /// The recorded cursor from which the reads began. If the cursor in the journal no longer equals this one, the
    /// progress is discarded.
    from: Cursor,
    /// The place after which the next read begins.
    place: SourcePlace,
    /// When one of these reads first skipped an event that is not imported; `None` if no read has.
    first_skipped_at: Option<Duration>,
}

/// The types that a release adds to an import.
struct AddedTypes {
    /// The joined names of each type.
    events: Vec<String>,
    /// The offset in the source up to which the copy has skipped these types.
    copied_upto: u64,
}

impl Copier {
    /// A copier with the default options: it begins at the first event, ignores erasures, and forgets nothing.
    pub(crate) fn new(link: Arc<Link>, events: EventTypes) -> Self {
        Self {
            cursor: cursor::stream_of(&link.application),
            link,
            events,
            events_from_now: EventTypes::default(),
            begins_now: false,
            has_erasures: false,
            forget_after: None,
            lag_ms: AtomicU64::new(0),
        }
    }

    /// Runs until the node drains.
    pub(crate) async fn run(self: Arc<Self>, calls: Arc<Calls>) {
        let node = &calls.node;
        let work =
            node.supervisor.work(WorkKind::Task, &format!("copy of {}", self.link.application));
        let mut progress = None;

        let rounds = async {
            loop {
                // Read the count of leader changes before calling `runs_here`. In the opposite order, a change between
                // the two would be missed.
                let changes = node.journal.leadership_changes().get();
                let began = node.host.now();
                let leads = node.runs_here();
                let round = if leads {
                    self.copy_page(&calls, &mut progress).await
                } else {
                    self.lag_ms.store(0, Ordering::Relaxed);
                    let check = self.check_leader_imports_all(&calls);
                    let checked = unless(leadership_changed(&*node.journal, changes), check).await;
                    checked.unwrap_or(Ok(()))
                };

                match round {
                    Ok(()) => work.advanced(),
                    Err(fault) => {
                        // The cause may be that the source was restored from a backup. Wake the task in
                        // `imports::watch`, which checks for that.
                        self.link.changed.notify_one();
                        node.host.sleep(work.failed(&fault)).await;
                        if leads {
                            let lost = node.host.now().saturating_sub(began);
                            self.lag_ms.fetch_add(lost.as_millis() as u64, Ordering::Relaxed);
                        }
                    }
                }
            }
        };
        unless(calls.scheduler.draining(), rounds).await;
    }

    /// Runs one round on the leader: reads the next page and commits its effects.
    async fn copy_page(
        &self,
        calls: &Calls,
        progress: &mut Option<UnrecordedProgress>,
    ) -> Result<(), Fault> {
        let commands = &*calls.commands;
        let node = &calls.node;
        let (record_offset, record) = ImportRecord::bound(&self.link, calls).await?;
        // The import's record lists the event types to copy, and whether to copy erasures. If this release imports
        // more, add that to the record and end the round. Drop the unrecorded progress, since those reads may have
        // skipped events of the new types.
        if self.extended(&record) != record {
            *progress = None;
            self.check_added_types(calls, &record).await?;
            return self.extended(&record).replace(&self.link, Some(record_offset), commands).await;
        }

        let cursor = Cursor::read(&*node.journal, &self.cursor).await?;
        let earlier = progress.take().filter(|progress| progress.from == cursor);
        let start = self.start(&record);
        let is_first_read = earlier.is_none() && cursor.place.is_none();
        if is_first_read && start == Some(SourcePlace::default()) {
            self.link.check_first_copy(&*node.journal).await?;
        }

        let after = earlier.map(|earlier| earlier.place).or(cursor.place).or(start);
        let stored = cursor.place.unwrap_or_default().offset;
        let read = Read { after, stored, ..self.read_of(&record) };
        let page = read_page(&self.link, Importer::Running(calls), read).await?;

        let place = page.upto;
        let now = node.host.now();
        self.note_lag(node, &page);
        let skipped_earlier = earlier.and_then(|earlier| earlier.first_skipped_at);
        let first_skipped_at = skipped_earlier.or(page.has_passed_events.then_some(now));

        let TranslatedPage { mut effects, rest } = effects::of_page(self, commands, page).await?;
        if effects.is_empty() && rest.is_ok() {
            // With nothing to copy, the cursor is recorded in only two cases:
            // - This was the first read of a `from_now` import, which returns the place where copying starts.
            // - Events that are not imported were skipped at least `RECORD_INTERVAL` ago. The source must keep them
            //   until the recorded cursor has passed them.
            let has_got_start = after.is_none();
            let is_due = first_skipped_at.is_some_and(|at| now >= at + RECORD_INTERVAL);
            if !has_got_start && !is_due {
                *progress = Some(UnrecordedProgress { from: cursor, place, first_skipped_at });
                return Ok(());
            }
            effects.push(self.cursor_effect(node, place));
        }

        // If the page has an unreadable effect, commit the effects before it, and only then return its fault (`rest`).
        // Copying thus stops exactly at the unreadable effect.
        self.commit(calls, record_offset, cursor, effects).await.and(rest)
    }

    /// The place after which copying begins if there is no cursor yet; `None` if the source chooses it at the first
    /// read.
    fn start(&self, record: &ImportRecord) -> Option<SourcePlace> {
        self.has_known_start(record).then(|| SourcePlace::at_offset(record.begins_after))
    }

    /// True if every event after `record.begins_after` must be copied. That offset is zero unless the source began as a
    /// module of this application and has moved out. After such a move, even a `from_now` import starts there.
    fn has_known_start(&self, record: &ImportRecord) -> bool {
        record.begins_after > 0 || !self.begins_now
    }

    /// Sets the lag from the newest effect in `page`.
    fn note_lag(&self, node: &NodeContext, page: &Page) {
        let newest = page.effects.last().filter(|effect| !effect.has_imported_time());
        let age_ms = newest.map(|effect| node.host.wall_ms().saturating_sub(effect.at_ms));
        self.lag_ms.store(age_ms.unwrap_or(0), Ordering::Relaxed);
    }

    /// An effect that copies nothing, and only moves the cursor to `place`.
    fn cursor_effect(&self, node: &NodeContext, place: SourcePlace) -> LocalEffect {
        let events = vec![Moved { to: place, is_copy: false }.to_event(&self.cursor)];
        LocalEffect {
            at: Timestamp::from_millis(node.host.wall_ms()),
            context: Context::default(),
            writes: Writes { events, ..Writes::default() },
            cause: None,
        }
    }

    /// Commits `effects`, unless the import's record has changed since `record_offset`, or the `cursor` has moved.
    ///
    /// Such a conflict is not an error: the next round reads the recorded cursor and continues from there.
    async fn commit(
        &self,
        calls: &Calls,
        record_offset: Offset,
        cursor: Cursor,
        mut effects: Vec<LocalEffect>,
    ) -> Result<(), Fault> {
        let Some(first) = effects.first_mut() else { return Ok(()) };
        calls.commands.admission.throttle.wait_in_background(&calls.commands.node).await;

        // Only the first effect needs the conditions, since `commit_chain` commits each later one only if its
        // predecessor was committed.
        first.writes.require(ImportRecord::key(&self.link.application), Some(record_offset));
        first.writes.conditions.push(cursor.unmoved(&self.cursor));

        let chain = effects.iter_mut().map(|effect| {
            let Writes { events, records, conditions } = std::mem::take(&mut effect.writes);
            InternalEffect {
                at: effect.at,
                context: &effect.context,
                events,
                records,
                conditions,
                directive: None,
                cause: effect.cause.take(),
            }
        });
        calls.commands.committer.commit_chain(chain.collect()).await.map(drop)
    }

    /// Builds a `Read` that asks for everything that any release imports. The caller fills in where the read begins.
    ///
    /// This release's types come first, so each of them has the same index in `Read::events` as in `self.events`.
    fn read_of(&self, record: &ImportRecord) -> Read {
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
    fn extended(&self, record: &ImportRecord) -> ImportRecord {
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
    async fn check_leader_imports_all(&self, calls: &Calls) -> Result<(), Fault> {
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
    async fn check_added_types(&self, calls: &Calls, record: &ImportRecord) -> Result<(), Fault> {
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

impl AddedTypes {
    fn refusal(&self) -> String {
        format!(
            "this release adds the events `{}`, and the source has earlier ones, which would never be copied. \
             If no read model, subscriber or saga needs those, import their types with `.events_from_now::<(…,)>()`",
            self.events.join("`, `")
        )
    }
}
