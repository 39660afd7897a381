//! Leases: named locks that one process of the cluster holds at a time, and the singleton tasks that run under them.
//!
//! The journal has a record for each lease that is held, and a *holder record* for each process that holds leases. A
//! process renews all of its leases at once, by rewriting its holder record. If it stops doing so for
//! `limits.lease_time`, any node deletes its records, and other processes can acquire the leases.
//!
//! For example, `node.lease("printer").acquire()` adds a waiter to this process's in-memory table of leases. A
//! background task, the *holder task*, sees the waiter. Once no other process holds `printer`, the task writes the
//! lease's record and gives the waiter a [`Lease`].
//!
//! What a program uses:
//! - [`request`]: the request for a lease.
//! - [`lease`]: a lease that this process holds, and its states.
//! - [`singleton`]: runs a task of the program under a lease.
//! - [`status`]: lists the leases of the whole cluster.
//!
//! How leases are kept:
//! - [`table`]: the leases that this process holds or waits for, in memory.
//! - [`holder_record`]: the record by which a process renews its leases.
//! - [`holder`]: the task that acquires, renews and releases leases, so that the journal agrees with the table.
//! - [`tokens`]: ensures that each new holder of a lease gets a greater number (its *fencing token*), even after a
//!   restore.
//! - [`turns`]: keeps one process from winning a contended lease every time.
//! - [`expiry`]: the task that ends the leases of processes that no longer renew them.
//!
//! The record of a lease is defined in [`crate::command::leases`], since commands check it.
//! `docs/internals/scheduler.md` gives the reasons for the design.

mod expiry;
mod holder;
mod holder_record;
mod lease;
mod part;
pub(crate) mod request;
pub(crate) mod singleton;
mod status;
mod table;
mod tokens;
mod turns;

use std::sync::Arc;
use std::time::Duration;

use catga_host::timeout;
use catga_journal::FillLevel;
use catga_vocabulary::Fault;
use futures_util::future::join;

pub use self::lease::Lease;
pub use self::status::LeaseStatus;
pub(crate) use self::status::list;
use self::table::{LeaseTable, Patience};
use crate::base::lifecycle::shutting_down;
use crate::base::race::unless;
use crate::command::leases::checked_name;
use crate::scheduler::Scheduler;

/// How long a stopping node waits for the effect that releases its leases.
const RELEASE_WAIT: Duration = Duration::from_secs(2);

/// The longest time that a stopping node waits for the program to drop its leases. The program normally gets the
/// [margin](LeaseTable::margin), a tenth of the lease time, for that. If the margin is longer than this limit, the node
/// may stop without releasing a lease, which then has to expire.
const STOP_WAIT_MAX: Duration = Duration::from_secs(3);

/// A handle to the leases of one node. Clones share them.
#[derive(Clone)]
pub(crate) struct Leases {
    scheduler: Arc<Scheduler>,
    table: Arc<LeaseTable>,
}

/// A guard that the future of [`Leases::run`] owns. On drop, it ends all leases of this process and fails all waiters,
/// since nothing renews or acquires leases any more.
struct CloseOnDrop(Arc<LeaseTable>);

impl Leases {
    pub(crate) fn new(scheduler: Arc<Scheduler>) -> Self {
        let table = Arc::new(LeaseTable::new(&scheduler.node));
        Self { scheduler, table }
    }

    /// Returns the background work of leases, which runs until it is dropped. It acquires, renews and releases the
    /// leases of this process, and ends the leases of processes that no longer renew theirs.
    pub(crate) fn run(self) -> impl Future<Output = ()> + Send {
        // Create both values before the `async` block. The guard must close the table even if the future is never
        // polled, and `started_at` must be read before this process can hold a lease.
        let guard = CloseOnDrop(self.table);
        let started_at = self.scheduler.node.journal.applied().get();
        async move {
            join(holder::run(&self.scheduler, &guard.0), expiry::run(&self.scheduler, started_at))
                .await;
        }
    }

    /// Waits until this process holds the lease `name`. With [`Patience::Impatient`], as for `try_acquire`, returns
    /// `None` if the lease is already held.
    async fn acquire(&self, name: &str, patience: Patience) -> Result<Option<Lease>, Fault> {
        let name = checked_name(name)?;
        let node = &self.scheduler.node;
        node.lifecycle.check_call()?;
        if patience == Patience::Impatient {
            // Catch up with the journal first. A lagging node could still see a released lease as held, and wrongly
            // return `None`.
            node.confirmed_head(node.limits.deadline).await?;
        }

        let answer = self.table.add_waiter(name, patience)?;
        match unless(self.scheduler.callers_released(), answer).await {
            Some(Ok(answer)) => answer,
            // The shutdown has ended the wait, or has closed the table, which drops all waiters.
            None | Some(Err(_)) => Err(shutting_down()),
        }
    }

    /// Tells the program that all its leases are lost, and waits a bounded time until the journal has recorded their
    /// release.
    pub(crate) async fn close(&self) {
        let grants = self.table.close();
        let all_released = async {
            for grant in &grants {
                grant.released().await;
            }
        };
        let wait = self.table.margin().min(STOP_WAIT_MAX) + RELEASE_WAIT;
        let _ = timeout(&*self.table.host, wait, all_released).await;
    }

    /// The number of leases that this process holds or waits for, and its limit.
    pub(crate) fn held(&self) -> FillLevel {
        self.table.fill_level()
    }
}

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        let Self(table) = self;
        table.close();
        table.remove_all_grants();
    }
}
