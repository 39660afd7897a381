//! The tasks of the agenda, which run while this node owns jobs.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use catga_core::{CatchPanic, Fault, NO_CONTEXT, StreamName};
use catga_host::BoxFuture;
use catga_journal::{Survives, Watermark};
use futures_util::StreamExt;
use futures_util::future::join;
use futures_util::stream::FuturesUnordered;

use super::failures::BACKOFF;
use super::pointer::JobKind;
use super::scanner::Scanner;
use super::time::Clock;
use super::workers::{Mailbox, Workers};
use super::{Agenda, SIGNALLED, census};
use crate::balance::Workload;
use crate::commit::Writes;
use crate::forward::confirmed_head;
use crate::race::unless;
use crate::saga::EventWaits;
use crate::{saga, sends};

/// The time without a fault after which the backoff of a task is reset.
const RECOVERED: Duration = Duration::from_secs(10);

/// How often the journal time is recorded while a timer waits. A crash loses the time since the last entry.
const RECORD_TIME_INTERVAL: Duration = Duration::from_secs(60);

/// Runs the jobs of this node. It is replaced when their ownership changes.
pub(crate) struct Owner {
    pub(crate) agenda: Arc<Agenda>,
    event_waits: EventWaits,
    sends: Workers,
    sagas: Workers,
    /// Ends the workers.
    ended: Watermark,
}

impl Agenda {
    /// Runs an `Owner` whenever this node owns jobs, until the node drains or is outdated.
    pub(crate) async fn run(self: Arc<Self>) {
        let _stopped = SignalOnDrop(&self.stopped);
        let (committer, journal) = (&self.committer, &self.committer.journal);
        let changes = committer.ownership_changes();
        while journal.time_ms().is_some() && !self.is_draining() && !changes.is_closed() {
            if committer.releases.outdated().is_some() {
                break;
            }
            // Read before the role, so that no change in between is missed.
            let mut seen = changes.get();
            let epoch = committer.agenda_epoch();
            if epoch.is_none() {
                unless(self.draining(), changes.reach(seen.next())).await;
                continue;
            }
            let deposed = async {
                while changes.reach(seen.next()).await {
                    seen = changes.get();
                    if committer.agenda_epoch() != epoch {
                        break;
                    }
                }
            };
            let ended = unless(committer.releases.until_outdated(), deposed);
            unless(ended, Box::pin(Owner::new(&self).run())).await;
            census::clear(&self);
        }
    }

    /// Runs `task` again after each fault, with a backoff, until it succeeds or the node drains.
    pub(crate) async fn retrying<T, F: Future<Output = Result<T, Fault>>>(
        &self,
        (task, subject): (&str, &str),
        mut run: impl FnMut() -> F,
    ) -> Option<T> {
        let (host, mut failures) = (&self.committer.host, 0_u32);
        loop {
            let started = host.now();
            let error = match CatchPanic::new(run()).await {
                Ok(Ok(output)) => return Some(output),
                Ok(Err(fault)) => fault.to_string(),
                Err(panic) => format!("panicked: {panic}"),
            };
            if host.now() > started + RECOVERED {
                failures = 0;
            }
            // The first failure is not logged: each leader change fails all effects in flight.
            if failures > 0 {
                tracing::warn!(task, subject, error, "a task of the agenda failed; trying again");
            }
            unless(self.draining(), host.sleep(BACKOFF.delay(failures, host.random()))).await?;
            failures = failures.saturating_add(1);
        }
    }
}

impl Owner {
    fn new(agenda: &Arc<Agenda>) -> Arc<Self> {
        let limits = &agenda.committer.limits;
        Arc::new(Self {
            agenda: Arc::clone(agenda),
            event_waits: EventWaits::default(),
            sends: Workers::new(limits.sends_running),
            sagas: Workers::new(limits.sagas_running),
            ended: Watermark::default(),
        })
    }

    /// Runs until the node has drained.
    async fn run(self: Arc<Self>) {
        let _ended = SignalOnDrop(&self.ended);
        let (owner, agenda) = (&self, &*self.agenda);
        let committer = &agenda.committer;
        if let Some(context) = committer.forward_context().filter(|_| !committer.leads()) {
            // Catch up first, so that jobs completed by the former owner do not run again.
            agenda.retrying(("catching up", ""), || confirmed_head(context)).await;
        }
        // The entries just applied may make this node outdated. It must start no job then.
        agenda.retrying(("registrations", ""), || committer.confirm_release()).await;
        let owns_sagas = committer.owns(Workload::Sagas);
        let _handovers = owns_sagas.then(|| agenda.handovers.open(committer.limits.sagas_running));
        let on_each_clock = |kind| Clock::ALL.map(|clock| Scanner::new(owner, kind, clock));
        let scanners = JobKind::ALL.map(on_each_clock);
        let tasks = FuturesUnordered::<BoxFuture<'_, Option<()>>>::new();
        for scanner in scanners.as_flattened() {
            if matches!(scanner.kind, JobKind::Saga) && !owns_sagas {
                continue;
            }
            tasks.push(Box::pin(agenda.retrying(("scanner", &scanner.prefix), || scanner.run())));
        }
        for schedule in
            agenda.schedules.iter().filter(|it| committer.owns(Workload::Schedule(&it.name)))
        {
            tasks.push(Box::pin(
                agenda.retrying(("schedule", &schedule.name), || schedule.run(agenda)),
            ));
        }
        if owns_sagas {
            let run = || owner.event_waits.run(agenda);
            tasks.push(Box::pin(agenda.retrying(("event waits", ""), run)));
        }
        if committer.runs_here() {
            tasks.push(Box::pin(agenda.retrying(("census", ""), || census::run(agenda))));
        } else if owns_sagas {
            let run = || saga::retry_blocked_by_code(agenda);
            tasks.push(Box::pin(agenda.retrying(("blocked sagas", ""), run)));
        }
        let clock = async {
            while agenda.committer.journal.guarantees().survives != Survives::Nothing {
                agenda.committer.host.sleep(RECORD_TIME_INTERVAL).await;
                self.record_time(scanners.as_flattened()).await;
            }
        };
        unless(agenda.draining(), join(tasks.count(), clock)).await;
        self.sends.idle().await;
        self.sagas.idle().await;
        self.record_time(scanners.as_flattened()).await;
    }

    /// Records the journal time with an empty effect if a timer may be pending, in the journal or in a running saga.
    /// Streams that are scheduled to be forgotten wait for weeks, so they trigger this only at shutdown.
    async fn record_time(&self, scanners: &[Scanner<'_>]) {
        let forgets =
            self.agenda.is_draining() && self.agenda.waits_to_forget.load(Ordering::Relaxed);
        if (forgets || scanners.iter().any(Scanner::has_timers) || !self.sagas.are_idle())
            && let Err(fault) =
                self.agenda.committer.commit_writes(Writes::default(), &NO_CONTEXT).await
        {
            tracing::debug!(%fault, "cannot record the journal time");
        }
    }

    /// Posts a due pointer to the worker of its job. Spawns the worker if there is none.
    pub(super) async fn dispatch(self: &Arc<Self>, kind: JobKind, job: &str, pointer: &StreamName) {
        let Some(mailbox) = self.workers(kind).post(job, pointer).await else { return };
        let owner = Arc::clone(self);
        let worker = async move {
            unless(owner.ended.reach(SIGNALLED), owner.work(kind, &mailbox)).await;
        };
        drop(self.agenda.committer.host.spawn(kind.name(), Box::pin(worker)));
    }

    async fn work(&self, kind: JobKind, mailbox: &Mailbox) {
        let run = || -> BoxFuture<'_, _> {
            match kind {
                JobKind::Send => Box::pin(sends::run(&self.agenda, mailbox)),
                JobKind::Saga => Box::pin(saga::run(&self.agenda, &self.event_waits, mailbox)),
            }
        };
        while !self.workers(kind).release(mailbox) {
            if self.agenda.is_draining() {
                // The pointers stay in the journal, for the next owner.
                mailbox.take();
            } else {
                self.agenda.retrying((kind.name(), &mailbox.job), run).await;
            }
        }
    }

    fn workers(&self, kind: JobKind) -> &Workers {
        match kind {
            JobKind::Send => &self.sends,
            JobKind::Saga => &self.sagas,
        }
    }
}

struct SignalOnDrop<'a>(&'a Watermark);

impl Drop for SignalOnDrop<'_> {
    fn drop(&mut self) {
        self.0.advance(SIGNALLED);
    }
}
