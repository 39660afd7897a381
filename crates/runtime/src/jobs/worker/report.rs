//! Reports the result of an attempt at a job to the log, the metrics and the supervisor.
//!
//! The supervisor counts *streaks*: the attempts since the last success, over all jobs of a command. A long streak is
//! a finding even if no single job fails often, as when each failing job is soon replaced by another.

use std::time::Duration;

use catga_vocabulary::Context;

use super::ending::{Ended, Fate};
use crate::base::supervisor::{Setback, Subject};
use crate::jobs::{JobRecord, JobRuntime};
use crate::scheduler::failures::Failures;

/// The details of a job that are needed to report one attempt. It does not borrow the job's record, since the record
/// is consumed when a failure is stored.
pub(super) struct AttemptReport<'a> {
    jobs: &'a JobRuntime,
    /// The name of the job.
    name: &'a str,
    /// The same name if the program has chosen it; `None` if it is a generated id.
    given_name: Option<&'a str>,
    /// The name of the job's command.
    command: String,
    context: &'a Context,
}

impl<'a> AttemptReport<'a> {
    pub(super) fn new(
        jobs: &'a JobRuntime,
        name: &'a str,
        record: &JobRecord,
        context: &'a Context,
    ) -> Self {
        let given_name = (name != record.id).then_some(name);
        Self { jobs, name, given_name, command: record.command.name.clone(), context }
    }

    /// Reports a job that was dropped because it has expired.
    pub(super) fn expired(&self) {
        self.jobs.metrics.count_attempt("expired");
        tracing::warn!(
            job = self.name,
            command = self.command,
            correlation_id = self.context.correlation.as_deref(),
            "a job has expired, and is dropped"
        );
    }

    /// Reports an attempt that has ended the job with a reply or a rejection.
    pub(super) fn answered(&self, ended: &Ended) {
        let Some(error) = ended.rejection.as_deref() else {
            self.jobs.metrics.count_attempt("done");
            return;
        };
        self.jobs.metrics.count_attempt("rejected");
        self.log_fate(ended.fate, None, error);
    }

    /// Reports an attempt that was postponed by `wait`.
    pub(super) fn postponed(&self, failures: &Failures, wait: Duration) {
        let are_recorded = true;
        self.extend_streaks(failures.setback(wait, are_recorded));
        self.jobs.metrics.count_attempt("postponed");
    }

    /// Reports an attempt that has failed with `error`, and is repeated.
    ///
    /// `is_recorded` is false if the job was gone or replaced before the failure could be recorded. The failure then
    /// counts only in the streaks.
    pub(super) fn failed(&self, failures: &Failures, error: &str, is_recorded: bool) {
        self.extend_streaks(failures.setback(Duration::ZERO, is_recorded));
        if !is_recorded {
            return;
        }
        self.jobs.metrics.count_attempt("failed");
        tracing::warn!(
            job = self.name,
            command = self.command,
            attempts = failures.attempts,
            error,
            correlation_id = self.context.correlation.as_deref(),
            "a job failed; trying again"
        );
    }

    /// Reports the last attempt, which has failed with `error`. `fate` is `None` if that could not be recorded.
    pub(super) fn gave_up(&self, failures: &Failures, error: &str, fate: Option<Fate>) {
        let mut setback = failures.setback(Duration::ZERO, fate == Some(Fate::DeadLetter));
        // A dead letter has a finding of its own. With follow-ups, only the streak shows that all jobs fail.
        setback.is_reported |= fate == Some(Fate::DeadLetter);
        self.extend_streaks(setback);
        if let Some(fate) = fate {
            self.jobs.metrics.count_attempt("failed");
            self.log_fate(fate, Some(failures.attempts), error);
        }
    }

    /// Logs what remains of a job that has ended with `error`.
    fn log_fate(&self, fate: Fate, attempts: Option<u32>, error: &str) {
        let job = self.name;
        let command = self.command.as_str();
        let correlation_id = self.context.correlation.as_deref();
        match fate {
            Fate::Gone => {}
            Fate::FollowedUp => tracing::info!(
                job,
                command,
                attempts,
                error,
                correlation_id,
                "a job gave up: its `or_else` follows"
            ),
            Fate::DeadLetter => tracing::error!(
                job,
                command,
                attempts,
                error,
                correlation_id,
                "a job gave up: it is a dead letter"
            ),
        }
    }

    fn extend_streaks(&self, setback: Setback<'_>) {
        let node = &self.jobs.scheduler.node;
        for subject in streak_subjects(&self.command, self.given_name) {
            node.supervisor.streaks.extend(subject, setback, node.host.now());
        }
    }
}

/// The streaks in which a job counts: one for all jobs of its `command`, and, if a `name` is given, one for the jobs
/// with that name.
pub(super) fn streak_subjects<'a>(
    command: &'a str,
    name: Option<&'a str>,
) -> impl Iterator<Item = Subject<'a>> {
    let of_command = Subject { command, step: None, job: None };
    let of_name = name.map(|name| Subject { job: Some(name), ..of_command });
    std::iter::once(of_command).chain(of_name)
}
