//! Reports a job or a saga's step whose attempts have all been unsuccessful for some time.
//!
//! A *streak* counts the attempts since the last success. It covers all jobs of one command type, or the same step in
//! all sagas of one type. Each job and step also records its own failures, but those records miss two cases:
//!
//! - Each single job or step ends before it has failed often. For example, the job is replaced by a newer one, or the
//!   step reaches the time limit set with `within`.
//! - A job or step is postponed again and again, which does not count as a failure.
//!
//! If the program gives its jobs names, each name also has a streak of its own. So a job that always fails is
//! reported even if the command's other jobs succeed.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;

use super::WorkKind;
use crate::{Finding, FindingCode};

/// A streak is reported once it has this many attempts, and has lasted for [`LENGTH_MIN`].
const ATTEMPTS_MIN: u32 = 10;

/// The minimum time between the first and the last attempt of a reported streak.
const LENGTH_MIN: Duration = Duration::from_mins(1);

/// How long a streak is still reported if no further attempt is made.
const SHOWN_FOR: Duration = Duration::from_mins(15);

/// How long a streak without further attempts is remembered, so that attempts that are hours apart still add up to one
/// streak.
const KEPT_FOR: Duration = Duration::from_hours(48);

/// A node remembers at most this many streaks. A limit is needed, since the names of steps and jobs may contain ids.
const STREAKS_MAX: usize = 256;

/// What a streak is about: the jobs of a command, or one step of the sagas of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Subject<'a> {
    pub(crate) command: &'a str,
    /// The name of the step; `None` for jobs.
    pub(crate) step: Option<&'a str>,
    /// If set, the streak covers only the jobs with this name.
    pub(crate) job: Option<&'a str>,
}

/// An attempt that has failed, or was postponed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Setback<'a> {
    pub(crate) error: &'a str,
    /// How long the attempt was postponed; zero if it has failed.
    pub(crate) postponed_for: Duration,
    /// True if another finding already reports this work item, or the cause of its failure. The streak then adds no
    /// finding of its own.
    pub(crate) is_reported: bool,
}

/// The streaks of the work items that this node runs.
#[derive(Debug, Default)]
pub(crate) struct Streaks {
    /// True if `all` is not empty. Usually it is empty, and a successful attempt then need not take the lock.
    has_any: AtomicBool,
    /// Ordered by the time of the last attempt, the oldest first.
    all: Mutex<Vec<Streak>>,
}

/// The attempts at one [`Subject`] since its last success.
#[derive(Debug, Default)]
struct Streak {
    command: String,
    step: Option<String>,
    job: Option<String>,
    attempts: u32,
    /// The time of the first attempt, on the host's clock.
    began: Duration,
    /// The time from the first attempt to the last.
    length: Duration,
    /// The time of the last counted attempt, plus the time for which it was postponed. Attempts before then are not
    /// counted. So a backlog of a thousand jobs that are all postponed until the same time counts as one attempt.
    next_due: Duration,
    /// The error of the last attempt; `None` if another finding reports it.
    error: Option<String>,
}

impl Streaks {
    pub(crate) fn has_any(&self) -> bool {
        self.has_any.load(Relaxed)
    }

    /// Adds a failed or postponed attempt to the streak of `subject`, and begins that streak if there is none.
    pub(crate) fn extend(&self, subject: Subject<'_>, setback: Setback<'_>, now: Duration) {
        let mut all = self.all.lock();
        // The streak is taken out and pushed again, which keeps the list ordered by the last attempt.
        let index = all.iter().position(|streak| streak.subject() == subject);
        let known = index.map(|index| all.remove(index));
        let mut streak = known.unwrap_or_else(|| Streak {
            command: subject.command.to_owned(),
            step: subject.step.map(str::to_owned),
            job: subject.job.map(str::to_owned),
            began: now,
            ..Streak::default()
        });

        if now >= streak.next_due {
            streak.attempts = streak.attempts.saturating_add(1);
            streak.next_due = now.saturating_add(setback.postponed_for);
        }
        streak.length = now.saturating_sub(streak.began);
        streak.error = (!setback.is_reported).then(|| setback.error.to_owned());

        if all.len() >= STREAKS_MAX {
            let index = least_important(&all, now);
            all.remove(index);
        }
        all.push(streak);
        self.has_any.store(true, Relaxed);
    }

    /// Ends the streak of `subject`. Called when an attempt gets an answer, even a rejection.
    pub(crate) fn end(&self, subject: Subject<'_>) {
        self.retain(&|streak| streak.subject() != subject);
    }

    /// Forgets all streaks. Called when this node stops running the work items: it would not see their later successes,
    /// which end the streaks.
    pub(crate) fn clear(&self) {
        self.retain(&|_| false);
    }

    /// Reports the long streaks, and forgets the streaks that have expired.
    pub(super) fn findings(&self, now: Duration) -> Vec<Finding> {
        self.retain(&|streak| now.saturating_sub(streak.next_due) < KEPT_FOR);

        // The jobs of a command get at most one finding. The streak that covers all of them takes precedence over the
        // streak of a single name. It sorts first because its `job` is `None`.
        let all = self.all.lock();
        let mut streaks = Vec::from_iter(all.iter());
        streaks.sort_by_key(|&streak| &streak.job);

        let mut shown = BTreeSet::new();
        let mut found = Vec::new();
        for streak in &streaks {
            if let Some(finding) = streak.finding(now)
                && shown.insert((&streak.command, &streak.step))
            {
                found.push(finding);
            }
        }
        found
    }

    fn retain(&self, keeps: &dyn Fn(&Streak) -> bool) {
        if self.has_any() {
            let mut all = self.all.lock();
            all.retain(keeps);
            self.has_any.store(!all.is_empty(), Relaxed);
        }
    }
}

impl Streak {
    fn subject(&self) -> Subject<'_> {
        Subject { command: &self.command, step: self.step.as_deref(), job: self.job.as_deref() }
    }

    /// True unless the attempts have stopped for [`SHOWN_FOR`].
    fn is_recent(&self, now: Duration) -> bool {
        now.saturating_sub(self.next_due) < SHOWN_FOR
    }

    fn finding(&self, now: Duration) -> Option<Finding> {
        let is_shown =
            self.attempts >= ATTEMPTS_MIN && self.length >= LENGTH_MIN && self.is_recent(now);
        if !is_shown {
            return None;
        }

        let error = self.error.as_ref()?;
        let subject = self.subject();
        let seconds = self.length.as_secs();
        let message =
            format!("{subject} has not succeeded in any attempt for {seconds} s: {error}");
        let kind = if self.step.is_some() { WorkKind::Saga } else { WorkKind::Send };
        let finding = FindingCode::WorkFailing.finding(message);
        Some(finding.with("kind", kind.word()).with("name", &self.command))
    }
}

impl fmt::Display for Subject<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.step, self.job) {
            (Some(step), _) => write!(f, "step `{step}` of saga `{}`", self.command),
            (None, Some(name)) => write!(f, "send `{}` named `{name}`", self.command),
            (None, None) => write!(f, "send `{}`", self.command),
        }
    }
}

/// The index of the streak that is dropped when the list is full.
///
/// The streaks of named jobs go first: one that is not recent, or else the one with the fewest attempts. If there are
/// none, the streak whose last attempt is oldest goes.
fn least_important(streaks: &[Streak], now: Duration) -> usize {
    let of_named_jobs = streaks.iter().enumerate().filter(|(_, streak)| streak.job.is_some());
    // `None` is less than any number of attempts.
    let weakest =
        of_named_jobs.min_by_key(|(_, streak)| streak.is_recent(now).then_some(streak.attempts));
    weakest.map_or(0, |(index, _)| index)
}
