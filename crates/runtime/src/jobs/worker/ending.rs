//! Decides what remains of a job that has ended. Each end goes through [`DueJob::ending`].
//!
//! | the end | by default | with `or_else` |
//! |---|---|---|
//! | a reply, or the start of a saga | nothing | nothing |
//! | a rejection | a dead letter; nothing with `keep_status` | the follow-up |
//! | a rejection, with `ignore_rejection` | nothing | nothing |
//! | the last failure | a dead letter | the follow-up |
//! | a last failure that [needs an operator](DueJob::needs_operator) | a dead letter | a dead letter |
//! | the expiry | nothing | the follow-up |
//!
//! The same effect closes the [kept status](crate::jobs::kept_status), and records the event [`SendFailed`] unless
//! there is a follow-up. A dead letter is the job's record without a due time and without a pointer, so no worker
//! starts for it until an operator retries it.

use std::time::Duration;

use catga_journal::failpoints::Failpoint;
use catga_vocabulary::saga::StepResult;
use catga_vocabulary::{EncodedRejection, Fault, FaultCode, Message, NewEvent};

use super::due_job::DueJob;
use crate::base::attempt_failure::{AttemptFailure, FailureKind, OwnError};
use crate::base::error_texts::ErrorWatch;
use crate::base::failure_events::{SendFailed, SendFailure, failure_event};
use crate::base::retry_hints::RetryHints;
use crate::command::commit::Writes;
use crate::command::stored::{StoredCommand, derived_key};
use crate::jobs::kept_status::{JobEnd, KeptStatus};
use crate::jobs::runtime::{Wanted, WantedAt};
use crate::jobs::{JobRecord, follow_up, recurring};

/// A handler with a `Tx` records a rejection in its own effect, so the node must know beforehand whether the failure
/// event has a subscriber. It looks again once a subscriber takes other events, and otherwise at most this often.
pub(super) const WANTED_AGE_MAX: Duration = Duration::from_secs(1);

/// Follows a rejection of the kind `Forbidden` or `Unauthenticated`.
const NO_GRANTS: &str =
    " (a job has no grants and no credential: check the caller where it is sent)";

/// How a job has ended.
#[derive(Clone, Copy)]
pub(super) enum End<'a> {
    /// The handler has replied, or the saga has begun. `None` if the reply cannot be encoded.
    Replied(Option<&'a StepResult>),
    /// The handler has rejected the command, in the attempt that began at the watch.
    Rejected(&'a EncodedRejection, ErrorWatch),
    /// The last attempt has failed with this error, which the record's failures count already.
    Failed(&'a AttemptFailure),
    Expired,
}

/// What remains of a job that has ended.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Fate {
    #[default]
    Gone,
    FollowedUp,
    DeadLetter,
}

/// What is reported about a job once its end is committed.
#[derive(Default)]
pub(super) struct Ended {
    pub(super) fate: Fate,
    /// The text of the handler's rejection, as it may be stored and logged.
    pub(super) rejection: Option<String>,
}

impl<'a> End<'a> {
    /// The end by the handler's reply or rejection.
    pub(super) fn by_answer(answer: Option<&'a StepResult>, watch: ErrorWatch) -> Self {
        match answer {
            Some(StepResult::Rejection(rejection)) => Self::Rejected(rejection, watch),
            reply => Self::Replied(reply),
        }
    }

    fn failure(self) -> Option<SendFailure> {
        match self {
            Self::Replied(_) => None,
            Self::Rejected(..) => Some(SendFailure::Rejected),
            Self::Failed(_) => Some(SendFailure::DeadLetter),
            Self::Expired => Some(SendFailure::Expired),
        }
    }
}

impl DueJob<'_> {
    /// The writes for the `end` of this job. They must follow its removal, in the same effect.
    ///
    /// `records_failure` is the result of [`records_failure`](Self::records_failure).
    pub(super) fn ending(&self, end: End<'_>, records_failure: bool) -> (Writes, Ended) {
        let commands = &self.scheduler.commands;
        let record = &self.job.record;
        let mut writes = Writes::default();
        let follow_up = self.follow_up_of(end);
        if let Some(reason) = end.failure()
            && records_failure
            && follow_up.is_none()
        {
            writes.events.push(self.failure_event(reason));
        }
        let rejection = match end {
            End::Rejected(rejection, watch) => Some(self.text_of(rejection, watch)),
            _ => None,
        };

        let fate = if let Some(follow_up) = follow_up {
            follow_up::enqueue(commands, record, follow_up, &mut writes);
            Fate::FollowedUp
        } else if let Some(mut letter) = self.dead_letter_of(end, rejection.as_deref()) {
            letter.is_failure_recorded |= records_failure;
            letter.dead_ms = commands.node.host.wall_ms();
            let name = recurring::name_of_letter(self.name, &mut letter);
            letter.write(commands, &name, None, &mut writes);
            Fate::DeadLetter
        } else {
            Fate::Gone
        };

        // The status of a dead letter stays open, since an operator may retry it.
        if fate != Fate::DeadLetter {
            self.close_status(end, &mut writes);
        }
        (writes, Ended { fate, rejection })
    }

    /// The command that follows `end`, if the program has taken it with `or_else`.
    fn follow_up_of(&self, end: End<'_>) -> Option<&StoredCommand> {
        let record = &self.job.record;
        let follow_up = record.or_else.as_deref()?;
        let is_followed = match end {
            End::Replied(_) => false,
            End::Rejected(..) => !record.policy().ignores_rejection,
            End::Failed(error) => !self.needs_operator(error),
            End::Expired => true,
        };
        is_followed.then_some(follow_up)
    }

    /// True if no follow-up can settle the last failure: the job crashes the process, its command has become a saga, or
    /// another application may have run it.
    fn needs_operator(&self, error: &AttemptFailure) -> bool {
        matches!(error.own, Some(OwnError::Crashed | OwnError::FollowsSaga))
            || self.may_have_run_elsewhere(error)
    }

    /// True if the job was passed to another application, and `error` is not the end that this has recorded for it.
    pub(super) fn may_have_run_elsewhere(&self, error: &AttemptFailure) -> bool {
        let is_recorded =
            error.kind == FailureKind::Permanent && error.hints().code != Some(FaultCode::Expired);
        self.job.record.remote.is_some() && !is_recorded
    }

    /// The record that stays after an `end` without a follow-up; `None` if that end leaves no dead letter.
    ///
    /// It is changed so that an operator's retry does not fail for the same reason.
    fn dead_letter_of(&self, end: End<'_>, rejection: Option<&str>) -> Option<JobRecord> {
        let record = &self.job.record;
        let policy = record.policy();
        let takes_rejection = policy.ignores_rejection
            || policy.keep_status_ms > 0
            || Failpoint::RejectedSendVanishes.is_active();
        let (own, may_have_run) = match end {
            End::Failed(error) => (error.own, self.may_have_run_elsewhere(error)),
            End::Rejected(..) if !takes_rejection => (None, false),
            End::Rejected(..) | End::Replied(_) | End::Expired => return None,
        };

        let mut letter = record.clone();
        if let Some(rejection) = rejection {
            letter.failures.attempts = letter.failures.attempts.saturating_add(1);
            letter.failures.set_last_error(rejection, RetryHints::default());
        }
        letter.failures.is_by_crash = own == Some(OwnError::Crashed);
        match own {
            Some(OwnError::NoSaga) => letter.key = None,
            Some(OwnError::FollowsSaga) => letter.or_else = None,
            _ => {}
        }

        // Under the old id, a retry would find the same saga, or get the answer that another application has recorded.
        // A job that may have run there keeps its id, since it would run a second time under a new one.
        if own == Some(OwnError::SagaExists) || (record.remote.is_some() && !may_have_run) {
            letter.id = derived_key(&format!("{}/{}", record.id, self.job.offset));
            letter.remote = None;
        }
        Some(letter)
    }

    /// Describes `rejection` for an operator. The program's own words are encrypted like those of any error.
    #[cold]
    fn text_of(&self, rejection: &EncodedRejection, watch: ErrorWatch) -> String {
        let mut text = match &rejection.code {
            Some(code) => format!("rejected as `{code}`: "),
            None => "rejected: ".to_owned(),
        };
        if let Ok(entry) = self.scheduler.catalog.get(&self.job.record.command.name) {
            let texts = &self.scheduler.node.error_texts;
            text.push_str(&texts.clean(watch, (entry.rejection)(rejection)));
            if (entry.is_forbidden)(rejection) {
                text.push_str(NO_GRANTS);
            }
        }
        text
    }

    /// Adds the writes that keep `end` as the status of the job, if it keeps one.
    fn close_status(&self, end: End<'_>, writes: &mut Writes) {
        let record = &self.job.record;
        let Some(mut status) = KeptStatus::of(record, JobEnd::AnswerLost) else { return };
        let node = &self.scheduler.node;
        let catalog = &self.scheduler.catalog;
        let version = catalog.get(&record.command.name).map_or(0, |entry| entry.schemas.version);
        let may_be_saga = record.remote.is_some() || catalog.is_saga(&record.command.name);
        match end {
            // The start of a saga is reported as an empty reply, also by another application.
            End::Replied(Some(StepResult::Reply(reply))) if reply.is_empty() && may_be_saga => {
                status.set_end(JobEnd::SagaBegun);
            }
            End::Replied(Some(reply)) => status.set_answer(reply, version, node),
            End::Replied(None) => {}
            End::Rejected(rejection, _) => {
                status.set_answer(&StepResult::Rejection(rejection.clone()), version, node);
            }
            End::Failed(_) => status.set_end(JobEnd::Dead),
            End::Expired => status.set_end(JobEnd::Expired),
        }
        status.close(self.name, node, writes);
    }

    /// True if a failure of this job records the event [`SendFailed`]. What the node has found out about the
    /// subscribers within `age_max` is used again, unless a subscriber takes other events since then.
    ///
    /// There is no event if the job has recorded one before an operator retried it, if another failure has led to the
    /// job, or if it repeats the compensation of a saga.
    pub(super) async fn records_failure(&self, age_max: Duration) -> Result<bool, Fault> {
        let record = &self.job.record;
        if record.is_failure_recorded
            || record.follows_failure()
            || record.compensated_saga.is_some()
        {
            return Ok(false);
        }

        let now = self.scheduler.node.host.now();
        let Wanted { changes, last } = {
            let mut wanted = self.jobs.wanted.lock();
            wanted.changes += u64::from(self.jobs.taken_events.take_lowest().is_some());
            *wanted
        };
        if let Some(last) = last
            && last.changes == changes
            && now.saturating_sub(last.at) < age_max
        {
            return Ok(last.is_wanted);
        }
        let is_wanted =
            (self.jobs.is_failure_wanted)(&self.scheduler.commands, SendFailed::NAME).await?;
        self.jobs.wanted.lock().last = Some(WantedAt { is_wanted, at: now, changes });
        Ok(is_wanted)
    }

    /// The event for the end of this job by `reason`.
    fn failure_event(&self, reason: SendFailure) -> NewEvent {
        let record = &self.job.record;
        // The record counts only the attempts that have no answer.
        let attempts = record.failures.attempts + u32::from(reason == SendFailure::Rejected);
        let (name, name_owner) = catga_vocabulary::split_owner(self.name);
        let name_owner = name_owner.map(String::from);
        let command = record.command.name.clone();
        failure_event(&SendFailed { name: name.to_owned(), name_owner, command, reason, attempts })
    }
}
