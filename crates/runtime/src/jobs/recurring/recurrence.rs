//! The part of a job's record that makes it recur.

use catga_vocabulary::{Missed, Timestamp};
use prost::{Enumeration, Message};
use serde::Serialize;

use super::rule::{Rule, Times};
use crate::command::stored::StoredCommand;

/// The rule and the next occurrence of a job that `tx.schedule` has made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct SendSchedule {
    /// Its calendar in words, such as `monthly from 2027-01-31T09:00:00 Europe/Berlin`.
    pub rule: String,
    /// The time of the first occurrence that has not ended.
    pub occurrence: Timestamp,
    /// Which missed occurrences run: `all`, `one` or `none`.
    pub missed: &'static str,
}

/// What a schedule keeps from one occurrence to the next.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Recurrence {
    /// The id of each occurrence derives from this number and its time. No change of the schedule alters it.
    #[prost(fixed64, tag = "1")]
    pub(super) seed: u64,
    /// The rules, oldest first. The last is the current one. A former rule stays while it has occurrences that were due
    /// before the change, and have not ended.
    #[prost(message, repeated, tag = "2")]
    pub(super) periods: Vec<Period>,
    /// No occurrence up to this wall time runs: it has ended, was skipped, or is older than the schedule.
    #[prost(uint64, tag = "3")]
    pub(super) settled_ms: u64,
    #[prost(enumeration = "StoredMissed", tag = "4")]
    missed: i32,
    /// The command of the later occurrences, if a change came while another application may have had this one. That
    /// application must get the same command in each attempt.
    #[prost(message, optional, boxed, tag = "5")]
    pub(super) next_command: Option<Box<StoredCommand>>,
}

/// A rule, and the wall times between which it applies.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Period {
    #[prost(message, required, tag = "1")]
    pub(super) rule: Rule,
    /// The rule has the occurrences after this time.
    #[prost(uint64, tag = "2")]
    pub(super) after_ms: u64,
    /// The rule has the occurrences up to this time; `None` for the current rule.
    #[prost(uint64, optional, tag = "3")]
    pub(super) upto_ms: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
pub(crate) enum StoredMissed {
    All = 0,
    One = 1,
    Never = 2,
}

/// The occurrences of all periods of a schedule.
pub(super) struct Occurrences<'a>(Vec<(&'a Period, Times)>);

impl Recurrence {
    pub(super) fn new(seed: u64, periods: Vec<Period>, settled_ms: u64, missed: Missed) -> Self {
        let missed = match missed {
            Missed::One => StoredMissed::One,
            Missed::None => StoredMissed::Never,
            _ => StoredMissed::All,
        };
        Self { seed, periods, settled_ms, missed: missed.into(), next_command: None }
    }

    pub(super) fn on_missed(&self) -> Missed {
        match self.missed() {
            StoredMissed::All => Missed::All,
            StoredMissed::One => Missed::One,
            StoredMissed::Never => Missed::None,
        }
    }

    pub(super) fn occurrences(&self) -> Result<Occurrences<'_>, String> {
        let periods = self.periods.iter().map(|period| Ok((period, period.rule.times()?)));
        periods.collect::<Result<_, String>>().map(Occurrences)
    }

    /// What operators see of a schedule whose record stands for the occurrence at `occurrence_ms`.
    pub(in crate::jobs) fn status(&self, occurrence_ms: u64) -> SendSchedule {
        SendSchedule {
            rule: self.periods.last().map(|period| period.rule.describe()).unwrap_or_default(),
            occurrence: Timestamp::from_millis(occurrence_ms),
            missed: match self.missed() {
                StoredMissed::All => "all",
                StoredMissed::One => "one",
                StoredMissed::Never => "none",
            },
        }
    }
}

impl Period {
    /// The first occurrence of this period after `time`. `times` are those of its rule.
    pub(super) fn after(&self, times: &Times, time: Timestamp) -> Option<Timestamp> {
        let next = times.after(time.max(Timestamp::from_millis(self.after_ms)))?;
        self.upto_ms.is_none_or(|upto_ms| next.as_millis() <= upto_ms).then_some(next)
    }
}

impl Occurrences<'_> {
    /// The first occurrence after `time`.
    pub(super) fn after(&self, time: Timestamp) -> Option<Timestamp> {
        self.0.iter().find_map(|(period, times)| period.after(times, time))
    }
}
