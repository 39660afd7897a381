//! Limits and supervises the handlers that run on this node for the work items (jobs and saga steps) of other
//! applications.
//!
//! A caller waits only some seconds for an attempt, and a handler may run for much longer. So the caller cannot limit
//! the number of running handlers, and may miss their failures. This module does the limiting, and keeps each missed
//! failure for the next request of its item.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use catga_vocabulary::{Fault, FaultCode, Outcome};
use parking_lot::Mutex;

use crate::base::context::NodeContext;
use crate::base::supervisor::{Interrupted, Work, WorkKind};
use crate::calls::answer::CallAnswer;
use crate::scheduler::NO_TIME_LIMIT;

/// At most this many handlers without a `Tx` run for work items at once. It is half of `IN_FLIGHT_MAX`, the node's
/// limit on concurrent requests.
const RUNNING_MAX: usize = 2048;

/// At most this many `LateFailure`s are kept. Beyond that, the oldest is dropped.
const FAILURES_MAX: usize = 4096;

/// The work items that run on this node, for all of its exports.
#[derive(Default)]
pub(super) struct RunningHandlers(Mutex<State>);

#[derive(Default)]
struct State {
    /// The keys of the running work items whose handlers take no `Tx`.
    running: BTreeSet<String>,
    /// For each command, how many of the `running` work items are jobs.
    sends: BTreeMap<&'static str, usize>,
    /// Oldest first.
    failures: VecDeque<LateFailure>,
    /// The work items that crashed the process repeatedly before this start, by key. The supervisor refuses such an
    /// item only once, so this map remembers to refuse its later requests too.
    crashed: BTreeMap<String, Interrupted>,
    /// For each command, the handle by which the supervisor watches its handler.
    works: BTreeMap<&'static str, Work>,
}

/// The failure of an attempt that ended after the caller had stopped waiting.
struct LateFailure {
    /// The key of the work item.
    key: String,
    answer: CallAnswer,
}

/// A guard that marks a work item as running until the guard is dropped.
pub(super) struct RunningHandler<'a> {
    handlers: &'a RunningHandlers,
    key: String,
    /// If the work item is a job, its command. It is set once `admit` has counted the item in [`State::sends`].
    job_command: Option<&'static str>,
}

impl RunningHandlers {
    /// Marks the work item with `key` as running. Returns `None` if the item already runs on this node.
    pub(super) fn enter(&self, key: &str) -> Option<RunningHandler<'_>> {
        let is_new = self.0.lock().running.insert(key.to_owned());
        is_new.then(|| RunningHandler { handlers: self, key: key.to_owned(), job_command: None })
    }

    /// True if the work item with `key` is marked as running.
    pub(super) fn contains(&self, key: &str) -> bool {
        self.0.lock().running.contains(key)
    }

    /// Removes and returns the late failure that was [kept](RunningHandler::keep_failure) for the work item with `key`.
    pub(super) fn take_failure(&self, key: &str) -> Option<CallAnswer> {
        let failures = &mut self.0.lock().failures;
        let index = failures.iter().position(|failure| failure.key == key)?;
        failures.remove(index).map(|failure| failure.answer)
    }

    /// Runs the `handler` of the work item with `key` under the supervisor. Fails without running the handler if this
    /// item has crashed the process several times.
    pub(super) async fn supervise(
        &self,
        node: &NodeContext,
        command: &'static str,
        key: &str,
        handler: impl Future<Output = CallAnswer>,
    ) -> Result<CallAnswer, Fault> {
        let refused = |why: &Interrupted| {
            Fault::internal(format!("`{command}` is not run for this job until a restart: {why}"))
        };

        // The block releases the lock before the handler runs.
        let work = {
            let mut state = self.0.lock();
            if let Some(why) = state.crashed.get(key) {
                return Err(refused(why));
            }
            let new_work = || {
                node.supervisor.work(WorkKind::Task, &format!("{command} for other applications"))
            };
            state.works.entry(command).or_insert_with(new_work).clone()
        };

        // Set no time limit here, since the `handler` future enforces its own.
        let attempted = work.attempt(key, NO_TIME_LIMIT, handler).await;
        work.advanced();

        attempted.map_err(|why| match why {
            Interrupted::Crashed(_) => {
                tracing::error!(command, "a job of another application is refused: {why}");
                refused(self.0.lock().crashed.entry(key.to_owned()).or_insert(why))
            }
            _ => {
                tracing::error!(command, "a job of another application has failed: {why}");
                Fault::new(FaultCode::Panicked, "the request was not completed")
                    .with_outcome(Outcome::Unknown)
            }
        })
    }
}

impl RunningHandler<'_> {
    /// Fails with `overloaded` unless one more handler may begin. A job has a `job_command`, and
    /// counts towards `limits.sends_running`.
    pub(super) fn admit(
        &mut self,
        node: &NodeContext,
        job_command: Option<&'static str>,
    ) -> Result<(), Fault> {
        let overloaded = |message| Err(Fault::new(FaultCode::Overloaded, message));
        let mut state = self.handlers.0.lock();
        // `>` rather than `>=`, since `running` already includes this work item.
        if state.running.len() > RUNNING_MAX {
            return overloaded(format!("the callee runs {RUNNING_MAX} jobs without a `Tx`"));
        }

        let Some(command) = job_command else { return Ok(()) };
        let most = node.limits.sends_running;
        let count = state.sends.entry(command).or_default();
        if *count >= most {
            return overloaded(format!(
                "the callee runs {most} jobs of `{command}` (`limits.sends_running`)"
            ));
        }
        *count += 1;
        self.job_command = job_command;
        Ok(())
    }

    /// Keeps a late `failure` as the answer to the next request of this work item. Otherwise the caller would never see
    /// a slow handler fail, would never use up its attempts, and would retry for ever.
    pub(super) fn keep_failure(&self, failure: CallAnswer) {
        let failures = &mut self.handlers.0.lock().failures;
        if failures.len() == FAILURES_MAX {
            failures.pop_front();
        }
        failures.push_back(LateFailure { key: self.key.clone(), answer: failure });
    }
}

impl Drop for RunningHandler<'_> {
    fn drop(&mut self) {
        let mut state = self.handlers.0.lock();
        state.running.remove(&self.key);
        if let Some(count) = self.job_command.and_then(|command| state.sends.get_mut(command)) {
            *count -= 1;
        }
    }
}
