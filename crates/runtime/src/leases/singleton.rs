//! Runs singletons: tasks of the program that run on one node at a time, such as the poller of a mailbox.
//!
//! Each node waits for the lease that has the name of the singleton, and the node that gets the lease runs the task.
//! The run ends when the task returns, fails or panics, or when the lease is lost. The node then gives the lease up,
//! pauses, and waits for the lease again. Recent failures are reported as a finding.

use std::sync::{Arc, Weak};
use std::time::Duration;

use catga_host::{BoxFuture, Task};
use catga_vocabulary::{CatchPanic, ErrorChain, FaultCode};
use parking_lot::Mutex;

use super::Leases;
use super::table::Patience;
use crate::base::race::unless;
use crate::base::supervisor::BACKOFF;
use crate::command::leases::checked_name;
use crate::node::NodeInner;
use crate::{Finding, FindingCode, Lease, Node, StartFault};

/// A failure within this time after the previous one continues a [`FailureStreak`]. The finding about a streak also
/// lasts for this time after the last failure.
const STREAK_GAP: Duration = Duration::from_mins(10);

/// A run that lasts at least this long resets the backoff, so that a task with occasional errors works for most of the
/// time.
const LASTING_RUN: Duration = Duration::from_secs(1);

/// The error text of a run that was dropped because its lease was lost.
const LOST: &str = "it has lost its lease";

/// The result of a [singleton](crate::Builder::singleton). `?` converts any error into it.
pub type SingletonResult = Result<(), Box<dyn std::error::Error + Send + Sync>>;

/// The program's function that starts one run of a singleton.
type Run = Box<dyn Fn(Node, Lease) -> BoxFuture<'static, SingletonResult> + Send + Sync>;

/// A singleton as the program has declared it.
pub(crate) struct Singleton {
    /// The name of the singleton, and of its lease.
    pub(crate) name: String,
    pub(crate) run: Run,
}

/// How one run of a singleton has ended. Each end is a failure, since a singleton must run until it is dropped.
struct EndedRun {
    error: String,
    lasted: Duration,
}

/// The recent failures of a singleton on this node, each within [`STREAK_GAP`] of the previous one.
#[derive(Default)]
struct FailureStreak {
    failures: u32,
    /// The time of the last failure, by the monotonic clock.
    last_at: Duration,
    last_error: String,
}

/// Marks the lease as lost when a run ends, even if the program has kept a clone of the lease. A thread with such a
/// clone sees the loss, and has the usual tenth of the lease time to stop before another node gets the lease.
struct RevokeOnDrop(Lease);

impl Singleton {
    /// Adds a fault for each singleton of `all` whose name is invalid, or is also the name of an earlier one.
    pub(crate) fn check(all: &[Self], faults: &mut Vec<StartFault>) {
        for (index, Self { name, .. }) in all.iter().enumerate() {
            let why = match checked_name(name) {
                Err(fault) => fault.message().to_owned(),
                Ok(_) if all[..index].iter().any(|other| other.name == *name) => {
                    "two singletons have this name, so only one of them would run".to_owned()
                }
                Ok(_) => continue,
            };
            faults.push(StartFault::BadOption {
                option: "singleton",
                value: format!("{name:?}"),
                why,
            });
        }
    }

    /// Starts a task that runs the singleton again and again until the node begins to shut down. Also registers the
    /// health check that reports its failures.
    pub(crate) fn spawn(self, node: &Node) -> Task {
        let context = node.0.context.clone();
        let streak = Arc::<Mutex<FailureStreak>>::default();

        let name = self.name.clone();
        let host = context.host.clone();
        let weak_streak = Arc::downgrade(&streak);
        node.register_check(move || {
            let streak = weak_streak.upgrade()?;
            let finding = streak.lock().finding(&name, host.now());
            Some(Vec::from_iter(finding))
        });

        let scheduler = node.0.scheduling.scheduler.clone();
        let leases = node.0.leases.clone();
        // Hold the node weakly: a singleton that is only waiting for its lease must not keep a dropped node running.
        let weak_node = Arc::downgrade(&node.0);
        let runs = async move {
            let mut short_runs = 0_u32;
            while let Some(EndedRun { error, lasted }) = self.run_once(&leases, &weak_node).await {
                tracing::warn!(
                    singleton = self.name,
                    error,
                    "a singleton has ended; starting it again"
                );

                // A lost lease does not lengthen the pause: the task is not to blame for an outage of the journal.
                let is_short = lasted < LASTING_RUN && error != LOST;
                short_runs = if is_short { short_runs.saturating_add(1) } else { 0 };
                streak.lock().add_failure(error, context.host.now());

                let pause = BACKOFF.delay(short_runs.saturating_sub(1), context.host.random());
                context.host.sleep(pause).await;
            }
        };
        let until_drained = async move {
            unless(scheduler.draining(), runs).await;
        };
        node.host().spawn("singleton", Box::pin(until_drained))
    }

    /// Waits for the lease, and runs the program's task until the task ends or the lease is lost. Returns `None` if the
    /// node stops before the task can begin.
    async fn run_once(&self, leases: &Leases, node: &Weak<NodeInner>) -> Option<EndedRun> {
        let lease = match leases.acquire(&self.name, Patience::Patient).await {
            Ok(lease) => RevokeOnDrop(lease?),
            Err(fault) if fault.code() == FaultCode::ShuttingDown => return None,
            Err(fault) => {
                return Some(EndedRun { error: fault.to_string(), lasted: Duration::ZERO });
            }
        };
        let node = Node::of(node.upgrade()?);
        let RevokeOnDrop(held) = &lease;
        tracing::info!(
            singleton = self.name,
            token = held.token(),
            "a singleton runs on this node"
        );

        let context = node.0.context.clone();
        // An error may quote personal data, so `clean` below encrypts its text if the node has root keys. `watch` marks
        // the start of the run, so that `clean` can tell whether a person was erased since.
        let watch = context.error_texts.watch();
        // `unless` drops the program's task when the lease is lost, or the journal is held. It is inside
        // `CatchPanic`, so that a panic in one of the task's destructors is caught too.
        let commands = node.0.commands.clone();
        let lost = unless(commands.pauses.until_held(), held.lost());
        let run = CatchPanic::new(async {
            unless(lost, async { (self.run)(node, held.clone()).await }).await
        });

        let began_at = context.host.now();
        let error = match run.await {
            Ok(None) => LOST.to_owned(),
            Ok(Some(Ok(()))) => {
                "it has returned; a singleton must run until it is dropped".to_owned()
            }
            Ok(Some(Err(error))) => {
                context.error_texts.clean(watch, ErrorChain::of_error(&*error).text)
            }
            Err(panic) => context.error_texts.clean(watch, format!("it panicked: {panic}")),
        };
        Some(EndedRun { error, lasted: context.host.now().saturating_sub(began_at) })
    }
}

impl FailureStreak {
    /// Adds a failure to the streak, or begins a new streak if the last failure was [`STREAK_GAP`] or longer ago.
    fn add_failure(&mut self, error: String, now: Duration) {
        let earlier = if now < self.last_at + STREAK_GAP { self.failures } else { 0 };
        *self = Self { failures: earlier.saturating_add(1), last_at: now, last_error: error };
    }

    /// The finding about the singleton `name`, if it has failed lately.
    fn finding(&self, name: &str, now: Duration) -> Option<Finding> {
        let Self { failures, last_at, last_error } = self;
        // A single loss of the lease is tolerated. Any other failure is reported at once: a task that fails moves to
        // another node, so this node may see only one of many failures.
        let tolerated = if last_error == LOST { 1 } else { 0 };
        let is_reported = *failures > tolerated && now < *last_at + STREAK_GAP;
        is_reported.then(|| {
            let message = format!(
                "singleton `{name}` has ended {failures} time(s) on this node: {last_error}"
            );
            FindingCode::WorkFailing.finding(message).with("kind", "singleton").with("name", name)
        })
    }
}

impl Drop for RevokeOnDrop {
    fn drop(&mut self) {
        self.0.revoke();
    }
}
