//! A task of the program that runs on one node at a time, under the lease with its name.

use std::sync::{Arc, Weak};
use std::time::Duration;

use catga_core::{CatchPanic, FaultCode};
use catga_host::{BoxFuture, Task};
use parking_lot::Mutex;

use super::Leases;
use crate::base::race::unless;
use crate::base::supervisor::BACKOFF;
use crate::command::leases::checked_name;
use crate::node::NodeInner;
use crate::{Finding, FindingCode, Lease, Node, StartFault};

const LOG_TARGET: &str = "catga_runtime::node::leases::singleton";

/// A failure within this time after another continues its streak. A streak is a finding for as long.
const STREAK_GAP: Duration = Duration::from_mins(10);

/// A run of this length resets the backoff, so that a task with occasional errors works for most of the time.
const LASTING_RUN: Duration = Duration::from_secs(1);

const LOST: &str = "it has lost its lease";

/// The result of a [singleton](crate::Builder::singleton). `?` converts any error into it.
pub type SingletonResult = Result<(), Box<dyn std::error::Error + Send + Sync>>;

type Run = Box<dyn Fn(Node, Lease) -> BoxFuture<'static, SingletonResult> + Send + Sync>;

pub(crate) struct Singleton {
    pub(crate) name: String,
    pub(crate) run: Run,
}

/// The recent failures of a singleton on this node.
#[derive(Default)]
struct Streak {
    failures: u32,
    last_at: Duration,
    last_error: String,
}

/// Ends the lease of a run, even if the program has kept a clone. A thread with a clone still has its time to stop.
struct RevokeOnDrop(Lease);

impl Singleton {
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

    /// Starts the task that runs it until the node drains.
    pub(crate) fn spawn(self, node: &Node) -> Task {
        let context = node.0.context.clone();
        let streak = Arc::<Mutex<Streak>>::default();
        let name = self.name.clone();
        let host = context.host.clone();
        let watched = Arc::downgrade(&streak);
        node.register_check(move || {
            Some(Vec::from_iter(watched.upgrade()?.lock().finding(&name, host.now())))
        });
        let scheduler = node.0.scheduler.clone();
        let leases = node.0.leases.clone();
        let weak = Arc::downgrade(&node.0);
        let runs = async move {
            let mut short_runs = 0_u32;
            while let Some((error, lasted)) = self.run_once(&leases, &weak).await {
                tracing::warn!(target: LOG_TARGET,
                    singleton = self.name,
                    error,
                    "a singleton has ended; starting it again"
                );
                // The task is not to blame for an outage of the journal.
                let is_short = lasted < LASTING_RUN && error != LOST;
                short_runs = if is_short { short_runs.saturating_add(1) } else { 0 };
                streak.lock().extend(error, context.host.now());
                let pause = BACKOFF.delay(short_runs.saturating_sub(1), context.host.random());
                context.host.sleep(pause).await;
            }
        };
        node.host().spawn(
            "singleton",
            Box::pin(async move { _ = unless(scheduler.draining(), runs).await }),
        )
    }

    /// Waits for the lease and runs the task. Returns why it has ended, and after how long; none if the node stops.
    async fn run_once(
        &self,
        leases: &Leases,
        node: &Weak<NodeInner>,
    ) -> Option<(String, Duration)> {
        let lease = match leases.acquire(&self.name, true).await {
            Ok(lease) => RevokeOnDrop(lease?),
            Err(fault) if fault.code() == FaultCode::ShuttingDown => return None,
            Err(fault) => return Some((fault.to_string(), Duration::ZERO)),
        };
        let node = Node(node.upgrade()?);
        let RevokeOnDrop(held) = &lease;
        tracing::info!(target: LOG_TARGET,
            singleton = self.name,
            token = held.token(),
            "a singleton runs on this node"
        );
        let context = node.0.context.clone();
        let watch = context.error_texts.watch();
        // It also catches a panic while the task is dropped.
        let run = CatchPanic::new(async {
            unless(held.lost(), async { (self.run)(node, held.clone()).await }).await
        });
        let began = context.host.now();
        let error = match run.await {
            Ok(None) => LOST.to_owned(),
            Ok(Some(Ok(()))) => {
                "it has returned; a singleton must run until it is dropped".to_owned()
            }
            Ok(Some(Err(error))) => context.error_texts.clean(watch, error),
            Err(panic) => context.error_texts.clean(watch, format!("it panicked: {panic}")),
        };
        Some((error, context.host.now().saturating_sub(began)))
    }
}

impl Streak {
    fn extend(&mut self, error: String, now: Duration) {
        let before = if now < self.last_at + STREAK_GAP { self.failures } else { 0 };
        *self = Self { failures: before.saturating_add(1), last_at: now, last_error: error };
    }

    fn finding(&self, name: &str, now: Duration) -> Option<Finding> {
        let Self { failures, last_at, last_error } = self;
        // A task that fails moves to another node, so this one may see only one of many failures.
        let is_reported = *failures > u32::from(last_error == LOST);
        (is_reported && now < *last_at + STREAK_GAP).then(|| {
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
