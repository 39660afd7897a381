//! Spawns and runs the workers of one kind of job. A runner lasts as long as its [owner](super::owner): one period in
//! which this node runs jobs, such as a term as the leader.
//!
//! A *pointer* is a record that says when a job is due, and a job's *mailbox* collects its due pointers. A worker is a
//! task that calls [`Job::run`] for one job, until that job's mailbox is empty.

use std::sync::Arc;

use catga_journal::Watermark;

use super::job::{Job, Queue};
use super::workers::{Mailbox, Workers};
use super::{SIGNALLED, Scheduler};
use crate::base::race::unless;

/// One kind of job with its workers. Each worker is a task of its own, and has an `Arc` of the runner.
pub(crate) struct Runner {
    pub(crate) scheduler: Arc<Scheduler>,
    pub(crate) workers: Workers,
    pub(super) queue: &'static Queue,
    pub(super) job: Box<dyn Job>,
    /// Signalled when the owner ends, which ends the workers.
    ended: Arc<Watermark>,
}

impl Runner {
    pub(super) fn new(
        scheduler: &Arc<Scheduler>,
        queue: &'static Queue,
        job: Box<dyn Job>,
        ended: Arc<Watermark>,
    ) -> Arc<Self> {
        let node = &scheduler.node;
        let workers = Workers::new(&node.supervisor, queue.work, (queue.running_max)(&node.limits));
        Arc::new(Self { scheduler: Arc::clone(scheduler), workers, queue, job, ended })
    }

    /// True if this node runs all or some jobs of this kind. A node that was started with `CATGA_HOLD_JOBS` runs none.
    pub(super) fn is_owned(&self) -> bool {
        let commands = &self.scheduler.commands;
        !commands.node.supervisor.is_held()
            && self.queue.workload.is_none_or(|workload| commands.balancer.owns(workload))
    }

    /// Starts the worker of a mailbox that [`Workers::open`] has returned.
    pub(crate) fn spawn_worker(self: &Arc<Self>, mailbox: Arc<Mailbox>) {
        let runner = Arc::clone(self);
        let worker = async move {
            unless(runner.ended.reach(SIGNALLED), runner.work(&mailbox)).await;
        };
        drop(self.scheduler.node.host.spawn(self.queue.name, Box::pin(worker)));
    }

    /// Runs the job of `mailbox` until no due pointer is left.
    async fn work(&self, mailbox: &Mailbox) {
        let run = || self.job.run(mailbox);
        while !self.workers.release(mailbox) {
            // Keep the guards until this iteration ends, so that the job counts against its concurrency limit while it
            // runs.
            let _limit_guards = mailbox.take_limit_guards();
            if self.is_draining() || self.scheduler.retrying(&mailbox.work, run).await.is_none() {
                // The node is shutting down. Empty the mailbox, which ends this loop. The pointers stay in the journal,
                // for the next owner.
                mailbox.take();
            }
        }
    }

    /// True if the jobs of this kind must begin nothing more, because the node shuts down. [Awaited](Queue::is_awaited)
    /// jobs, such as sagas, go on as long as other work, such as a delivery, waits for one of them.
    fn is_draining(&self) -> bool {
        if self.queue.is_awaited {
            self.scheduler.is_draining()
        } else {
            self.scheduler.drain.has_begun()
        }
    }
}
