//! The jobs of other applications whose handlers run on this node. Their callers wait only some seconds for an attempt,
//! so the callee bounds and supervises them.

use std::collections::{BTreeSet, VecDeque};

use catga_core::sorted::VecMap;
use catga_core::{Fault, FaultCode, Outcome};
use parking_lot::Mutex;

use crate::base::context::NodeContext;
use crate::base::supervisor::{Interrupted, Work, WorkKind};
use crate::calls::answer::CallAnswer;
use crate::scheduler::NO_TIME_LIMIT;

const LOG_TARGET: &str = "catga_runtime::node::applications::running_jobs";

/// The most handlers without a `Tx` that run for jobs: half of the calls that a node serves.
const RUNNING_MAX: usize = 2048;

/// The most failures that wait for their callers. The oldest is dropped.
const FAILURES_MAX: usize = 4096;

#[derive(Default)]
pub(super) struct RunningJobs(Mutex<Jobs>);

#[derive(Default)]
struct Jobs {
    /// The keys of the jobs whose handlers take no `Tx`.
    running: BTreeSet<String>,
    /// How many of those are sends, by command.
    sends: VecMap<&'static str, usize>,
    /// Failures that came after their callers had stopped waiting, by key.
    failures: VecDeque<(String, CallAnswer)>,
    /// The jobs at which former processes have ended. The supervisor rejects each only once.
    crashed: VecMap<String, Interrupted>,
    works: VecMap<&'static str, Work>,
}

/// Marks a job as running until it is dropped.
pub(super) struct Running<'a> {
    jobs: &'a RunningJobs,
    key: String,
    /// Its command, once it counts as a running send.
    send: Option<&'static str>,
}

impl RunningJobs {
    /// None if the job runs already.
    pub(super) fn enter(&self, key: &str) -> Option<Running<'_>> {
        let is_new = self.0.lock().running.insert(key.to_owned());
        is_new.then(|| Running { jobs: self, key: key.to_owned(), send: None })
    }

    /// Runs the `handler` of a job, unless it has ended the process several times.
    pub(super) async fn supervise(
        &self,
        node: &NodeContext,
        (command, key): (&'static str, &str),
        handler: impl Future<Output = CallAnswer>,
    ) -> Result<CallAnswer, Fault> {
        let refused = |why: &Interrupted| {
            Fault::internal(format!("`{command}` is not run for this job until a restart: {why}"))
        };
        let work = {
            let mut jobs = self.0.lock();
            if let Some(why) = jobs.crashed.get(key) {
                return Err(refused(why));
            }
            let name = || format!("{command} for other applications");
            jobs.works
                .entry(command)
                .or_insert_with(|| node.supervisor.work(WorkKind::Task, &name()))
                .clone()
        };
        let attempted = work.attempt(key, NO_TIME_LIMIT, handler).await;
        work.advanced();
        attempted.map_err(|why| match why {
            Interrupted::Crashed(_) => {
                tracing::error!(target: LOG_TARGET, command, "a job of another application is refused: {why}");
                refused(self.0.lock().crashed.entry(key.to_owned()).or_insert(why))
            }
            _ => {
                tracing::error!(target: LOG_TARGET, command, "a job of another application has failed: {why}");
                Fault::new(FaultCode::Panicked, "the request was not completed")
                    .with_outcome(Outcome::Unknown)
            }
        })
    }
}

impl Running<'_> {
    /// Fails unless one more handler may begin. `send` is the command, if the job is a send.
    pub(super) fn admit(
        &mut self,
        node: &NodeContext,
        send: Option<&'static str>,
    ) -> Result<(), Fault> {
        let (mut jobs, most) = (self.jobs.0.lock(), node.limits.sends_running);
        let overloaded = |message| Err(Fault::new(FaultCode::Overloaded, message));
        if jobs.running.len() > RUNNING_MAX {
            return overloaded(format!("the callee runs {RUNNING_MAX} jobs without a `Tx`"));
        }
        let Some(command) = send else { return Ok(()) };
        let count = jobs.sends.entry(command).or_default();
        if *count >= most {
            return overloaded(format!(
                "the callee runs {most} sends of `{command}` (`limits.sends_running`)"
            ));
        }
        *count += 1;
        self.send = send;
        Ok(())
    }

    /// Keeps a failure for the next attempt. Its caller would otherwise never count it, and never give up.
    pub(super) fn keep_failure(&self, failure: CallAnswer) {
        let failures = &mut self.jobs.0.lock().failures;
        if failures.len() == FAILURES_MAX {
            failures.pop_front();
        }
        failures.push_back((self.key.clone(), failure));
    }

    pub(super) fn take_failure(&self) -> Option<CallAnswer> {
        let failures = &mut self.jobs.0.lock().failures;
        let index = failures.iter().position(|(key, _)| *key == self.key)?;
        failures.remove(index).map(|(_, failure)| failure)
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        let mut jobs = self.jobs.0.lock();
        jobs.running.remove(&self.key);
        if let Some(count) = self.send.and_then(|command| jobs.sends.get_mut(command)) {
            *count -= 1;
        }
    }
}
