//! [`LeaseRequest`], with which a program acquires a lease: it either waits for the lease, or tries once.

use catga_vocabulary::Fault;

use super::Leases;
use super::table::Patience;
use crate::Lease;
use crate::command::leases::checked_name;

/// A request for the lease with one name, from [`Node::lease`](crate::Node::lease). The request does not keep the node
/// running.
///
/// # Example
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> catga::Result<()> {
/// # let node = catga::Catga::builder().start().await?;
/// let lease = node.lease("printer").acquire().await?;
/// assert!(lease.is_held());
/// assert!(node.lease("printer").try_acquire().await?.is_none());
/// # Ok(()) }
/// ```
#[derive(Clone)]
#[must_use = "a lease is held only after `acquire`"]
pub struct LeaseRequest {
    pub(crate) leases: Leases,
    pub(crate) name: String,
}

impl LeaseRequest {
    /// Waits until this process holds the lease, and keeps waiting through an outage of the journal. Waiters are served
    /// in no guaranteed order. If another task of this process holds the lease, the caller waits as it would for
    /// another process.
    ///
    /// A task that already holds the lease must not call this, since it would wait forever.
    ///
    /// # Errors
    /// `invalid-message` for an empty name or one of more than 255 bytes, `overloaded` if the process holds or waits
    /// for 1,024 other leases, `wrong-shard` for the lease of [another shard](crate::Shards::lease), and
    /// `shutting-down`.
    ///
    /// # Cancel safety
    /// Dropping the future releases the lease if it was granted meanwhile.
    pub async fn acquire(self) -> Result<Lease, Fault> {
        self.check_shard()?;
        let lease = self.leases.acquire(&self.name, Patience::Patient).await?;
        Ok(lease.expect("a patient waiter is never refused"))
    }

    /// Acquires the lease, or returns `None` if the lease is already held.
    ///
    /// If the current holder has not renewed the lease for a whole lease time, it has probably died. The call then
    /// waits for the lease to expire, which takes up to the lease time.
    ///
    /// # Errors
    /// As [`acquire`](Self::acquire), and when the journal cannot grant the lease now.
    ///
    /// # Cancel safety
    /// As [`acquire`](Self::acquire).
    pub async fn try_acquire(self) -> Result<Option<Lease>, Fault> {
        self.check_shard()?;
        self.leases.acquire(&self.name, Patience::Impatient).await
    }

    fn check_shard(&self) -> Result<(), Fault> {
        self.leases.scheduler.node.copied.admit_lease(checked_name(&self.name)?)
    }
}

catga_vocabulary::format_by!(Debug for LeaseRequest, |request, f| {
    f.debug_tuple("LeaseRequest").field(&request.name).finish()
});
