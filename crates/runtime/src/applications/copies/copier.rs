//! The task that copies the events of one import, while its node leads.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use catga_core::{Context, Fault, FaultCode, MessageId, Offset, StreamName, Timestamp};
use catga_journal::failpoints::Failpoint;

use super::cursor::{self, Cursor, Moved};
use super::effects::{self, LocalEffect};
use super::event_type::{EventType, EventTypes};
use super::importers::RECORD_INTERVAL;
use super::page::{Place, Read};
use super::reader::read_page;
use crate::FindingCode;
use crate::base::context::leadership_changed;
use crate::base::race::unless;
use crate::base::supervisor::WorkKind;
use crate::calls::{Calls, ImportRecord, Link};
use crate::command::commit::{InternalEffect, Writes};

/// What an import copies.
pub(crate) struct Copy {
    pub(crate) link: Arc<Link>,
    pub(crate) events: EventTypes,
    pub(crate) cursor: StreamName,
    pub(crate) begins_now: bool,
    pub(crate) has_erasures: bool,
    /// The time after which the events before a boundary are forgotten.
    pub(crate) forget_after: Option<Duration>,
    /// The age of the newest effect of the last page. It grows while the copy fails, and is zero on a follower.
    pub(crate) lag_ms: AtomicU64,
}

/// How far the reads have come beyond a recorded cursor, without finding anything to copy.
#[derive(Clone, Copy)]
struct Ahead {
    of: Cursor,
    place: Place,
    /// When the reads first passed an event.
    passed_at: Option<Duration>,
}

impl Copy {
    pub(crate) fn new(link: Arc<Link>, events: EventTypes) -> Self {
        let cursor = cursor::stream_of(&link.application);
        let (begins_now, has_erasures, forget_after, lag_ms) = Default::default();
        Self { link, events, cursor, begins_now, has_erasures, forget_after, lag_ms }
    }

    /// Runs until the node drains.
    pub(crate) async fn run(self: Arc<Self>, calls: Arc<Calls>) {
        let node = &calls.node;
        let work =
            node.supervisor.work(WorkKind::Task, &format!("copy of {}", self.link.application));
        let mut ahead = None;
        let rounds = async {
            loop {
                let changes = node.journal.leadership_changes().get();
                let began = node.host.now();
                let copies = node.runs_here();
                let round = match copies {
                    true => self.copy_page(&calls, &mut ahead).await,
                    false => {
                        self.lag_ms.store(0, Ordering::Relaxed);
                        let check = self.check_leader(&calls);
                        unless(leadership_changed(&*node.journal, changes), check)
                            .await
                            .unwrap_or(Ok(()))
                    }
                };
                match round {
                    Ok(()) => work.advanced(),
                    Err(fault) => {
                        self.link.changed.notify_one();
                        node.host.sleep(work.failed(&fault)).await;
                        if copies {
                            let lost = node.host.now().saturating_sub(began);
                            self.lag_ms.fetch_add(lost.as_millis() as u64, Ordering::Relaxed);
                        }
                    }
                }
            }
        };
        unless(calls.scheduler.draining(), rounds).await;
    }

    /// Fails if the leader has not begun to copy the events of this release after a while.
    async fn check_leader(&self, calls: &Calls) -> Result<(), Fault> {
        calls.node.host.sleep(RECORD_INTERVAL).await;
        let (_, record) = ImportRecord::of(&self.link, &calls.commands).await?;
        let is_missing = record.incarnation.is_some() && self.extended(&record) != record;
        match is_missing {
            true => Err(Fault::internal(
                "the leader does not import all of these events; finish the upgrade",
            )),
            false => Ok(()),
        }
    }

    /// `record` with what this release imports.
    fn extended(&self, record: &ImportRecord) -> ImportRecord {
        let mut record = record.clone();
        for names in self.events.0.iter().map(|it| it.joined_names()) {
            record.events.extend((!record.events.contains(&names)).then_some(names));
        }
        record.has_erasures |= self.has_erasures;
        record
    }

    /// Reports it if the copy has passed events of the types that this release adds to `record`.
    async fn report_gap(&self, calls: &Calls, record: &ImportRecord) -> Result<(), Fault> {
        let node = &calls.node;
        let application = &self.link.application;
        let is_new = |it: &&EventType| record.events.iter().all(|names| !it.has_one_of(names));
        let events: Vec<_> =
            self.events.0.iter().filter(is_new).map(|it| it.joined_names()).collect();
        let passed = Cursor::read(&*node.journal, &self.cursor).await?.place;
        let wants_all = record.begins_after > 0 || !self.begins_now;
        let Some(passed) = passed.filter(|_| wants_all && !events.is_empty()) else {
            return Ok(());
        };
        let after = Some(Place::new(record.begins_after, MessageId::default()));
        let names = events.join("`, `");
        let read =
            Read { events, after, stored: passed.offset, has_erasures: false, ..self.read(record) };
        let has_gap = match read_page(&self.link, calls, read).await {
            Ok(page) => match page.effects.first() {
                Some(first) => first.place.offset <= passed.offset,
                None => page.upto.offset < passed.offset,
            },
            Err(fault) if fault.code() == FaultCode::Forgotten => true,
            Err(fault) => return Err(fault),
        };
        if has_gap {
            let message = format!(
                "`{names}` of `{application}` is copied from now on, and earlier ones are missing here; check the views \
                 that fold them, and cancel the sagas that wait for one"
            );
            node.findings.warn(
                FindingCode::CopyIncomplete.finding(message).with("application", application),
            );
        }
        Ok(())
    }

    /// The read of everything that any release imports, with the types of this release first.
    pub(super) fn read(&self, record: &ImportRecord) -> Read {
        let own = self.events.0.iter().map(|it| it.joined_names());
        let is_of_other = |names: &&String| self.events.0.iter().all(|it| !it.has_one_of(names));
        let others = record
            .events
            .iter()
            .filter(is_of_other)
            .filter(|_| !Failpoint::CopySkipsName.is_active());
        Read {
            events: own.chain(others.cloned()).collect(),
            incarnation: record.incarnation.unwrap_or_default(),
            missed_upto: record.missed_upto,
            has_erasures: record.has_erasures,
            copy: record.copy_id(),
            ..Read::default()
        }
    }

    async fn copy_page(&self, calls: &Calls, ahead: &mut Option<Ahead>) -> Result<(), Fault> {
        let commands = &*calls.commands;
        let node = &calls.node;
        let (recorded_at, record) = ImportRecord::bound(&self.link, calls).await?;
        if self.extended(&record) != record {
            *ahead = None;
            self.report_gap(calls, &record).await?;
            return self.extended(&record).replace(&self.link, Some(recorded_at), commands).await;
        }
        let cursor = Cursor::read(&*node.journal, &self.cursor).await?;
        let former = ahead.take().filter(|it| it.of == cursor);
        let first = Place::new(record.begins_after, MessageId::default());
        let first = Some(first).filter(|it| it.offset > 0 || !self.begins_now);
        if former.is_none() && cursor.place.is_none() && first == Some(Place::default()) {
            self.link.check_first_copy(&*node.journal).await?;
        }
        let after = former.map(|it| it.place).or(cursor.place).or(first);
        let read =
            Read { after, stored: cursor.place.unwrap_or_default().offset, ..self.read(&record) };
        let page = read_page(&self.link, calls, read).await?;
        let place = page.upto;
        let now = node.host.now();
        let last = page.effects.last().filter(|it| !it.is_imported());
        let age = last.map(|last| node.host.wall_ms().saturating_sub(last.at_ms));
        self.lag_ms.store(age.unwrap_or(0), Ordering::Relaxed);
        let passed_at =
            former.and_then(|it| it.passed_at).or(page.has_passed_events.then_some(now));
        let (mut effects, rest) = effects::of_page(self, commands, page).await?;
        if effects.is_empty() && rest.is_ok() {
            if after.is_some() && passed_at.is_none_or(|at| now < at + RECORD_INTERVAL) {
                *ahead = Some(Ahead { of: cursor, place, passed_at });
                return Ok(());
            }
            let events = vec![Moved { to: place, is_copy: false }.to_event(&self.cursor)];
            let at = Timestamp::from_millis(node.host.wall_ms());
            let writes = Writes { events, ..Writes::default() };
            effects.push(LocalEffect { at, context: Context::default(), writes, cause: None });
        }
        self.commit(calls, (recorded_at, cursor), effects).await.and(rest)
    }

    /// Commits `effects`, unless the import's record or its cursor has changed. The next page begins at the cursor.
    async fn commit(
        &self,
        calls: &Calls,
        (recorded_at, cursor): (Offset, Cursor),
        mut effects: Vec<LocalEffect>,
    ) -> Result<(), Fault> {
        let Some(first) = effects.first_mut() else { return Ok(()) };
        calls.commands.admission.throttle.wait_in_background(&calls.commands.node).await;
        first.writes.require(ImportRecord::key(&self.link.application), Some(recorded_at));
        first.writes.conditions.push(cursor.unmoved(&self.cursor));
        let effects = effects.iter_mut().map(|LocalEffect { at, context, writes, cause }| {
            let Writes { events, records, conditions } = std::mem::take(writes);
            InternalEffect {
                at: *at,
                context,
                events,
                records,
                conditions,
                directive: None,
                cause: cause.take(),
            }
        });
        calls.commands.committer.commit_chain(effects.collect()).await.map(drop)
    }
}
