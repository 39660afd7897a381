//! Leases. It owns what this process holds and waits for. A name goes in; a [`Lease`] comes out once it is recorded.
//!
//! The [`holder`] makes the journal agree with the [`table`]. Each node runs the [`expiry`] of silent holders.
//! `docs/internals/leases.md` has the rules.

mod expiry;
mod holder;
mod lease;
pub(crate) mod request;
pub(crate) mod singleton;
mod status;
mod table;
mod tokens;
mod turns;

use std::sync::Arc;
use std::time::Duration;

use catga_core::Fault;
use catga_host::timeout;
use catga_journal::FillLevel;
use futures_util::future::join;

pub use self::lease::Lease;
pub use self::status::LeaseStatus;
pub(crate) use self::status::list;
use self::table::Table;
use crate::base::lifecycle::shutting_down;
use crate::base::race::unless;
use crate::command::leases::checked_name;
use crate::scheduler::Scheduler;

/// How long a stopping node waits for the effect that releases its leases.
const RELEASE_WAIT: Duration = Duration::from_secs(2);

/// How long it waits for the program to drop its leases. Those with a longer margin expire.
const STOP_WAIT_MAX: Duration = Duration::from_secs(3);

/// The leases of one node.
#[derive(Clone)]
pub(crate) struct Leases {
    scheduler: Arc<Scheduler>,
    table: Arc<Table>,
}

/// Ends all leases and waits when the task that renews them is dropped.
struct CloseOnDrop(Arc<Table>);

impl Leases {
    pub(crate) fn new(scheduler: Arc<Scheduler>) -> Self {
        let table = Arc::new(Table::new(&scheduler.node));
        Self { scheduler, table }
    }

    /// Renews the leases of this process, and ends those of silent ones.
    pub(crate) fn run(self) -> impl Future<Output = ()> + Send {
        let guard = CloseOnDrop(self.table);
        let started_at = self.scheduler.node.journal.applied().get();
        async move {
            join(holder::run(&self.scheduler, &guard.0), expiry::run(&self.scheduler, started_at))
                .await;
        }
    }

    /// Waits for the lease `name`. Unless `is_patient`, it returns none if the lease is held.
    pub(crate) async fn acquire(
        &self,
        name: &str,
        is_patient: bool,
    ) -> Result<Option<Lease>, Fault> {
        let name = checked_name(name)?;
        let node = &self.scheduler.node;
        node.lifecycle.check_call()?;
        if !is_patient {
            node.confirmed_head(node.limits.deadline).await?;
        }
        let answer = self.table.wait(name, is_patient)?;
        let answer = unless(self.scheduler.callers_released(), answer).await;
        answer.and_then(Result::ok).unwrap_or_else(|| Err(shutting_down()))
    }

    /// Ends all leases, and waits a bounded time until they are released.
    pub(crate) async fn close(&self) {
        let grants = self.table.close();
        let released = async {
            for grant in &grants {
                grant.released().await;
            }
        };
        let wait = self.table.margin().min(STOP_WAIT_MAX) + RELEASE_WAIT;
        let _ = timeout(&*self.table.host, wait, released).await;
    }

    pub(crate) fn held(&self) -> FillLevel {
        self.table.held()
    }
}

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        self.0.close();
        self.0.forget_grants();
    }
}
