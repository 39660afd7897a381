//! Decides which occurrence a schedule jobs next when it is behind, and updates the schedule's record after a pause or
//! an *edit*: a new release that changes the cron expression. It only changes the record in memory;
//! [`firing`](super::firing) commits it.
//!
//! Suppose an hourly schedule has fired at 1:00, no node runs until 4:30, and the release that starts then makes the
//! schedule daily. The hourly expression stays in effect for the time up to 4:30, so that the edit loses no occurrence.
//! `Missed` decides which of 2:00, 3:00 and 4:00 are sent. Only then does the record get the daily expression.

use catga_vocabulary::Timestamp;

use super::cron::Cron;
use super::missed::{choose, is_kept, is_too_late};
use super::{CheckedSchedule, ScheduleRecord};
use crate::Pausable;
use crate::command::Commands;
use crate::scheduler::time::Now;

/// How far a record's `upto_ms` may be ahead of this node's wall clock. A record that is further ahead was written by a
/// wrong clock.
const AHEAD_MAX_MS: u64 = 3_600_000;

/// The change from the recorded expression of a schedule to the expression of this program. The two may be equal.
pub(super) struct Edit {
    /// The recorded expression, if it differs and still has occurrences from before the edit.
    pub(super) former: Option<Cron>,
    /// The wall time of the edit, as the record stores it.
    edited_ms: u64,
    /// The time from which the expression of this program applies: the time of the edit, but not later than now.
    pub(super) effective_at: Timestamp,
}

impl CheckedSchedule {
    /// Compares the expression in `record` with that of this program.
    ///
    /// If the record does not have the time of the edit yet, that time is `started_ms`: when this node began to run the
    /// schedule.
    pub(super) fn edit_of(&self, record: &ScheduleRecord, started_ms: u64, now_ms: u64) -> Edit {
        let edited_ms = record.edited_ms.unwrap_or(now_ms.min(started_ms));
        let effective_at = Timestamp::from_millis(edited_ms.min(now_ms));
        let upto = Timestamp::from_millis(record.upto_ms);

        // A new record has an empty expression, which does not parse. So a new schedule has missed nothing.
        let mut former = None;
        if record.cron != self.cron.text
            && let Ok(recorded) = Cron::parse(&record.cron)
            && recorded.after(upto).is_some_and(|next| next <= effective_at)
        {
            former = Some(recorded);
        }
        Edit { former, edited_ms, effective_at }
    }

    /// Makes one change that `record` needs before the next occurrence can be chosen. Returns true if it has made one.
    pub(super) fn update_record(
        &self,
        commands: &Commands,
        record: &mut ScheduleRecord,
        edit: &Edit,
        now_ms: u64,
    ) -> bool {
        let edited_ms = edit.former.is_some().then_some(edit.edited_ms);
        // Keep the start of a pause in the record (`held_ms`) until the schedule has caught up with the end of the
        // latest pause. A node remembers only the latest pause, so a second pause would otherwise hide the first.
        let sends_pause = commands.pauses.span_ms(Pausable::Sends, self.command);
        let is_behind_pause = record.upto_ms < sends_pause.end;
        let held_ms = is_behind_pause.then(|| record.held_ms.unwrap_or(sends_pause.start));

        if record.upto_ms > now_ms + AHEAD_MAX_MS {
            // A clock that was far ahead has written the record. Continue from now, or the schedule would send nothing
            // until the recorded time really comes.
            let recorded = Timestamp::from_millis(record.upto_ms);
            tracing::warn!(schedule = self.name, %recorded, "a schedule is ahead of this clock; it continues from now");
            record.upto_ms = now_ms;
        } else if record.cron != self.cron.text && edit.former.is_none() {
            // The schedule is new, or its former expression has no occurrence left.
            record.cron = self.cron.text.clone();
            record.upto_ms = edit.effective_at.as_millis().max(record.upto_ms);
            record.edited_ms = None;
        } else if record.edited_ms != edited_ms || record.held_ms != held_ms {
            record.edited_ms = edited_ms;
            record.held_ms = held_ms;
        } else {
            return false;
        }
        true
    }

    /// Chooses the occurrence to send next, among the unsent occurrences of `cron` up to `until`. Advances `record` to
    /// it, which skips any earlier ones.
    ///
    /// Returns the time of that occurrence, or `None` if nothing is due, or if the chosen occurrence is itself skipped.
    pub(super) fn advance(
        &self,
        commands: &Commands,
        cron: &Cron,
        until: Timestamp,
        record: &mut ScheduleRecord,
        now: Now,
    ) -> Option<Timestamp> {
        let upto = Timestamp::from_millis(record.upto_ms);
        let latest_pause = commands.pauses.span_ms(Pausable::Sends, self.command);
        let sends_pause = record.held_ms.unwrap_or(latest_pause.start)..latest_pause.end;
        let schedule_pause = commands.pauses.span_ms(Pausable::Schedule, &self.name);
        // An occurrence is not merely delayed if the schedule itself was paused at its time.
        let is_delayed = |ms| sends_pause.contains(&ms) && !schedule_pause.contains(&ms);

        let at = choose(self.missed, |time| cron.after(time), upto, until, is_delayed)?;
        record.upto_ms = at.as_millis();

        // True if the expression was edited while the schedule was paused, and the new expression has a due occurrence
        // by now. `at`, which comes from the former expression, is then not the latest occurrence. So it is sent only
        // if `is_kept` accepts it.
        let is_overtaken = record.edited_ms.is_some_and(|ms| schedule_pause.contains(&ms))
            && self.cron.after(until).is_some_and(|next| next <= now.wall);
        let is_skipped = is_too_late(self.missed, at, now.wall)
            || (is_overtaken && !is_kept(self.missed, is_delayed(at.as_millis())));
        if let Some(from) = cron.after(upto)
            && (is_skipped || from != at)
        {
            tracing::warn!(schedule = self.name, %from, "a schedule skips missed occurrences");
        }
        (!is_skipped).then_some(at)
    }
}
