//! Says after which event a wait begins, and keeps the cursors that do not fit into the start of a run.
//!
//! A saga without a parent and its descendants are a family. Its cursors are the records
//! `catga.agenda/cursor/FAMILY/NAME/VERSION/SAGA`, with the newest version first. A saga reads its own, and a child also
//! those that the family wrote before the child began. The first saga of the family removes them before it ends.

use catga_core::{Fault, StreamName, payload_hash};
use catga_journal::Journal;

use crate::calls::RemoteJob;
use crate::command::sends::{Cause, CauseOfJob, Chain, CurrentJob, GotEvents};
use crate::command::stored::{derived_key, encode};
use crate::sagas::records::event::{EventCursor, Plan, RunStart, SagaChange, StepKind};
use crate::sagas::records::instance::Instance;
use crate::sagas::records::run_history::RunHistory;
use crate::sagas::replay::function::Function;
use crate::scheduler::listing::RecordScan;
use crate::scheduler::pointer::PREFIX;
use crate::scheduler::time::Now;

/// The most cursors that the start of a run copies from the former run.
const COPIED_MAX: usize = 32;

/// The most records that one effect removes.
const REMOVED_MAX: usize = 1024;

/// What the first saga of a family knows of the family's records.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) enum CursorRecords {
    /// There are none, or another saga removes them.
    #[default]
    Absent,
    Possible,
    /// The records below this key are removed.
    RemovedBelow(String),
}

impl Instance {
    /// The cursor after which the wait `plan` sees events. A former release may have used any of `names`.
    pub(crate) async fn event_cursor(
        &self,
        journal: &dyn Journal,
        plan: &Plan,
        names: &[impl AsRef<str> + Sync],
    ) -> Result<EventCursor, Fault> {
        let began = &self.history.began;
        let names: Vec<_> = names.iter().map(|name| plan.cursor_name(name.as_ref())).collect();
        let mut cursors: Vec<_> =
            names.iter().filter_map(|name| began.cursors.get(name).copied()).collect();
        if cursors.is_empty() && (began.family.is_some() || self.history.has_stored_cursors) {
            for name in &names {
                cursors.extend(self.stored_cursor(journal, name).await?);
            }
        }
        let first = EventCursor {
            offset: self.events_from().unwrap_or_default(),
            version: began.cause.as_ref().map_or(0, |cause| cause.version_in(&plan.target, &names)),
        };
        Ok(cursors.into_iter().max_by_key(|cursor| cursor.version).unwrap_or(first))
    }

    /// The cause of the sends that the handler of a step makes. Their sagas are not of this family, so a round begins
    /// after the last event that this saga has got, or at their own send if this saga repeats the command.
    pub(crate) fn cause_of_step(&self, step: u32) -> Cause {
        let history = &self.history;
        let step = self.history.step(step);
        let mut cause = self.cause_of_own_work();
        cause.add(&step.plan.operation);
        let is_repeated = history.began.run > 0 || step.repetition > 0 || step.is_next_round;
        if history.began.cause.is_none() || is_repeated {
            self.begin_round(&mut cause, None);
        } else if let Some(offset) = history.last_event {
            self.begin_round(&mut cause, Some(offset + 1));
        }
        cause
    }

    /// The cause of a step that another application runs. That knows no cursors of this family.
    pub(crate) fn cause_of_job(&self, step: u32, job: &RemoteJob) -> CauseOfJob {
        let history = &self.history;
        let mut cause = self.cause_of_own_work();
        let began = &history.began;
        let settled = history.settled.as_deref();
        cause.offset = self.events_from();
        cause.skip(began.cursors.iter().map(|(name, cursor)| (name.clone(), cursor.version)));
        self.skip_remote(&mut cause);
        CauseOfJob {
            cause,
            began_ms: history.began_at.as_millis(),
            recorded_ms: job.since_ms + 1,
            recorded_at: None,
            answered_at: settled.and_then(|it| it.first_answers.get(&job.application).copied()),
            is_repeated: history.step(step).repetition > 0 || history.step(step).is_next_round,
            is_round: began.run > 0 || began.family.is_some() || history.has_children,
        }
    }

    /// Leaves out the events that the remote steps of this run have got.
    pub(crate) fn skip_remote(&self, cause: &mut Cause) {
        if let Some(settled) = &self.history.settled {
            cause.skip_remote(&settled.got, (self.history.began_at.as_millis(), settled.got_ms));
        }
    }

    /// True if its own cursors name each event that sagas of this application have got for it.
    pub(crate) fn has_all_cursors(&self) -> bool {
        let history = &self.history;
        history.began.run == 0 && !history.is_forgotten && !history.has_children
    }

    /// The events that this saga and its steps have got, for the application that has called it.
    pub(crate) async fn got_events(&self, journal: &dyn Journal) -> Result<GotEvents, Fault> {
        if !self.has_all_cursors() {
            return Ok(GotEvents::unknown());
        }
        let cursors = self.history.began.cursors.iter();
        let versions = cursors.map(|(name, it)| (name.clone(), it.version)).collect();
        let mut got = GotEvents::of(journal, versions).await?;
        self.history.settled.iter().for_each(|it| got.add(&it.got));
        Ok(got)
    }

    /// Gives the calls of `function` their cause, before an attempt at one of them. Any earlier step may have taken an
    /// event or begun a saga, so later calls begin rounds. They share one job, which saves each an allocation.
    pub(crate) fn pass_cause(&self, journal: &dyn Journal, function: &mut Function) {
        let job = function.job.get_or_insert_with(|| {
            let job = CurrentJob::of_cause(journal, self.cause_of_own_work());
            function.driver.set_job(job.handle());
            job
        });
        let RunHistory { began, has_result_besides_timers, .. } = &self.history;
        if began.cause.is_none() || began.run > 0 || *has_result_besides_timers {
            job.change_cause(|cause| self.begin_round(cause, None));
        }
    }

    /// The rounds of the first run still report the events from before a replaced send. Later runs may never end.
    fn begin_round(&self, cause: &mut Cause, offset: Option<u64>) {
        let replaced = cause.replaced.take().filter(|_| self.history.began.run == 0);
        cause.begin_again(offset);
        cause.replaced = replaced;
    }

    fn cause_of_own_work(&self) -> Cause {
        let began = &self.history.began;
        let mut cause = began.cause.clone().unwrap_or_default();
        cause.offset = began.cause.as_ref().and(self.events_from());
        cause.add(&began.input.name);
        cause
    }

    /// The fields by which a child that begins in the next effect gets the events that its family has not got.
    pub(crate) fn start_of_child(&mut self) -> RunStart {
        let began = &self.history.began;
        let Some(mut cause) = began.cause.clone() else {
            // An earlier build began this saga, and has not recorded which events its children have got.
            return RunStart { cause: Some(Cause::default()), ..RunStart::default() };
        };
        cause.offset = self.events_from();
        cause.add(&began.input.name);
        self.skip_remote(&mut cause);
        let family = Some(self.family().to_owned());
        let series = began.series;
        if began.family.is_none() {
            self.cursor_records = CursorRecords::Possible;
            for name in std::mem::take(&mut self.history.unshared_cursors) {
                self.store_cursor(&name);
            }
        }
        RunStart { cause: Some(cause), family, series, ..RunStart::default() }
    }

    /// Lets later children of the family skip the event that the wait `step` of a child has just got.
    pub(crate) fn share_cursor(&mut self, step: u32) {
        if self.history.began.family.is_some() {
            let plan = &self.history.step(step).plan;
            self.store_cursor(&plan.cursor_name(&plan.operation));
        }
    }

    /// Begins the next run. Many cursors become records, so that each run does not copy those of all runs before it.
    pub(crate) fn begin_run(&mut self, now: Now, mut began: RunStart) {
        let is_full = began.cursors.len() > COPIED_MAX;
        let has_stored_cursors = is_full || self.history.has_stored_cursors;
        if is_full {
            let names = std::mem::take(&mut began.cursors).into_keys();
            // A child has stored each cursor when it got the event.
            if began.family.is_none() {
                self.cursor_records = CursorRecords::Possible;
                names.for_each(|name| self.store_cursor(&name));
            }
        }
        self.push(now.wall, 0, SagaChange::Began(Box::new(began)));
        if has_stored_cursors {
            self.push(now.wall, 0, SagaChange::CursorsStored(()));
        }
    }

    /// What a saga that was just loaded knows of the records.
    pub(crate) fn cursor_records_at_load(&self) -> CursorRecords {
        let began = &self.history.began;
        let mut steps = self.history.steps.iter();
        let may_exist = began.family.is_none()
            && !self.has_ended()
            && (began.run > 0 || steps.any(|step| step.plan.kind() == StepKind::Child));
        if may_exist { CursorRecords::Possible } else { CursorRecords::Absent }
    }

    /// Finds out whether the family has records, and removes some once no saga needs them. The ends of children must
    /// be read before, since a child writes records until it ends.
    pub(crate) async fn tidy_cursors(&mut self, journal: &dyn Journal) -> Result<(), Fault> {
        let history = &self.history;
        let is_absent = self.cursor_records == CursorRecords::Absent;
        if history.began.family.is_some() || (is_absent && history.children.is_empty()) {
            return Ok(());
        }
        let prefix = self.cursor_prefix();
        if history.answer().is_none() || !history.children.is_empty() {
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
        page.records.into_iter().for_each(|(key, _)| self.pending.delete(key));
        self.cursor_records = page.next.map_or(CursorRecords::Absent, CursorRecords::RemovedBelow);
        Ok(())
    }

    /// The chain of this saga, and the offset at which its round began.
    pub(crate) fn chain(&self) -> Option<(Chain, u64)> {
        let began = &self.history.began;
        let round = self.events_from()?;
        Some((began.cause.as_ref()?.chain(&began.input.name, round), round))
    }

    /// The offset from which waits see events; none before the effect that begins the saga has one.
    fn events_from(&self) -> Option<u64> {
        let began = &self.history.began;
        began.cause.as_ref().and_then(|cause| cause.offset).or(began.events_from)
    }

    async fn stored_cursor(
        &self,
        journal: &dyn Journal,
        name: &str,
    ) -> Result<Option<EventCursor>, Fault> {
        let began = &self.history.began;
        let inherits_upto = began.events_from.filter(|_| began.family.is_some());
        let prefix = self.prefix_of_cursor(name);
        let own = self.cursor_suffix();
        let mut scan = RecordScan::new(journal, &prefix, "");
        while let Some(found) = scan.next::<EventCursor>().await? {
            if found.name.ends_with(&own) || inherits_upto.is_some_and(|it| found.offset.0 <= it) {
                return Ok(Some(found.record));
            }
            // Many siblings may have got an event that came after this child began. `0` follows `/` in ASCII.
            if !self.history.has_stored_cursors && inherits_upto < Some(found.record.offset) {
                scan =
                    RecordScan::new(journal, &prefix, &format!("{:016x}0", !found.record.version));
            }
        }
        Ok(None)
    }

    fn store_cursor(&mut self, name: &str) {
        let cursor = self.history.began.cursors[name];
        let key = self.prefix_of_event(name, cursor) + &self.cursor_suffix();
        self.pending_bytes += key.len();
        self.pending.put(StreamName::from_stored(key), encode(&cursor));
    }

    pub(crate) fn family(&self) -> &str {
        self.history.began.family.as_deref().unwrap_or(self.id.job())
    }

    fn cursor_prefix(&self) -> String {
        format!("{PREFIX}cursor/{}/", derived_key(self.family()))
    }

    fn prefix_of_cursor(&self, name: &str) -> String {
        format!("{}{}/", self.cursor_prefix(), derived_key(name))
    }

    /// The prefix of the records of the sagas that have got `event`.
    pub(super) fn prefix_of_event(&self, name: &str, event: EventCursor) -> String {
        format!("{}{:016x}", self.prefix_of_cursor(name), !event.version)
    }

    fn cursor_suffix(&self) -> String {
        format!("/{:016x}", payload_hash(self.id.job().as_bytes()))
    }
}
