//! Counts the attempts since the last success, over all sends of a command, or over one step of all sagas of a command.
//!
//! The failures that an item records miss two cases: items that end early, such as a send that is replaced or a step
//! with `within`, and items that are postponed without end. The sends of one name also have a streak of their own,
//! which a success under another name does not end.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use catga_core::sorted::{VecSet, sort_by_key};
use parking_lot::Mutex;

use super::WorkKind;
use crate::{Finding, FindingCode};

/// A streak is a finding once it has this many attempts, over at least this time.
const ATTEMPTS_MIN: u32 = 10;
const LENGTH_MIN: Duration = Duration::from_mins(1);

/// How long a streak without further attempts is a finding, and how long it can be continued.
const SHOWN_FOR: Duration = Duration::from_mins(15);
const KEPT_FOR: Duration = Duration::from_hours(48);

/// The names of steps and sends may contain ids. With more streaks, the weakest of a named send is dropped, or else the
/// streak whose last attempt is oldest.
const STREAKS_MAX: usize = 256;

/// The sends of a command, or a step of its sagas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Subject<'a> {
    pub(crate) command: &'a str,
    pub(crate) step: Option<&'a str>,
    /// Selects the sends of one name.
    pub(crate) send: Option<&'a str>,
}

/// An attempt that has failed, or was postponed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Setback<'a> {
    pub(crate) error: &'a str,
    /// Zero after a failure.
    pub(crate) postponed_for: Duration,
    /// True if another finding names the item or the cause.
    pub(crate) is_reported: bool,
}

/// The streaks of the jobs that this node runs.
#[derive(Debug, Default)]
pub(crate) struct Streaks {
    /// Spares a success the lock.
    has_any: AtomicBool,
    /// In the order of their last attempts.
    all: Mutex<Vec<Streak>>,
}

#[derive(Debug, Default)]
struct Streak {
    command: String,
    step: Option<String>,
    send: Option<String>,
    attempts: u32,
    began: Duration,
    length: Duration,
    /// Attempts before this time are not counted: a backlog that waits for one turn has missed none.
    next_turn: Duration,
    /// None while another finding covers it.
    error: Option<String>,
}

impl Streaks {
    pub(crate) fn has_any(&self) -> bool {
        self.has_any.load(Relaxed)
    }

    pub(crate) fn extend(&self, subject: Subject<'_>, setback: Setback<'_>, now: Duration) {
        let mut all = self.all.lock();
        let known = all.iter().position(|it| it.subject() == subject).map(|at| all.remove(at));
        let mut streak = known.unwrap_or_else(|| Streak {
            command: subject.command.to_owned(),
            step: subject.step.map(str::to_owned),
            send: subject.send.map(str::to_owned),
            began: now,
            ..Streak::default()
        });
        if now >= streak.next_turn {
            streak.attempts = streak.attempts.saturating_add(1);
            streak.next_turn = now.saturating_add(setback.postponed_for);
        }
        streak.length = now.saturating_sub(streak.began);
        streak.error = (!setback.is_reported).then(|| setback.error.to_owned());
        if all.len() >= STREAKS_MAX {
            let named = all.iter().enumerate().filter(|(_, it)| it.send.is_some());
            let weakest = named.min_by_key(|(_, it)| it.is_recent(now).then_some(it.attempts));
            let at = weakest.map_or(0, |(at, _)| at);
            all.remove(at);
        }
        all.push(streak);
        self.has_any.store(true, Relaxed);
    }

    /// Notes that an attempt has a result.
    pub(crate) fn end(&self, subject: Subject<'_>) {
        self.retain(&|it| it.subject() != subject);
    }

    /// Forgets all, since another node may run the jobs.
    pub(crate) fn clear(&self) {
        self.retain(&|_| false);
    }

    pub(super) fn findings(&self, now: Duration) -> Vec<Finding> {
        self.retain(&|it| now.saturating_sub(it.next_turn) < KEPT_FOR);
        let all = self.all.lock();
        let mut streaks = Vec::from_iter(all.iter());
        // The sends of a command have one finding, about all of them if possible.
        sort_by_key(&mut streaks, |&it| &it.send);
        let mut shown = VecSet::new();
        let mut found = Vec::new();
        for it in &streaks {
            found.extend(it.finding(now).filter(|_| shown.insert((&it.command, &it.step))));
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
        Subject { command: &self.command, step: self.step.as_deref(), send: self.send.as_deref() }
    }

    fn is_recent(&self, now: Duration) -> bool {
        now.saturating_sub(self.next_turn) < SHOWN_FOR
    }

    fn finding(&self, now: Duration) -> Option<Finding> {
        let is_shown =
            self.attempts >= ATTEMPTS_MIN && self.length >= LENGTH_MIN && self.is_recent(now);
        let error = self.error.as_ref().filter(|_| is_shown)?;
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
        match (self.step, self.send) {
            (Some(step), _) => write!(f, "step `{step}` of saga `{}`", self.command),
            (None, Some(name)) => write!(f, "send `{}` named `{name}`", self.command),
            (None, None) => write!(f, "send `{}`", self.command),
        }
    }
}
