//! What programs see of leases: the request for one, and the [`singleton`] tasks that run under one.

use catga_core::Fault;

use super::Leases;
use crate::Lease;

/// The lease with one name, from [`Node::lease`](crate::Node::lease). It does not keep the node running.
#[derive(Clone)]
#[must_use = "a lease is held only after `acquire`"]
pub struct LeaseRequest {
    pub(crate) leases: Leases,
    pub(crate) name: String,
}

impl LeaseRequest {
    /// Waits until this process holds the lease, also through an outage of the journal. Waiters have no order, and a
    /// second task of the holder waits like any other.
    ///
    /// # Errors
    /// `invalid-message` for an empty name or one of more than 255 bytes, `overloaded` if the process holds or waits
    /// for 1,024 other leases, and `shutting-down`.
    ///
    /// # Cancel safety
    /// Dropping the future releases the lease if it was granted meanwhile.
    pub async fn acquire(self) -> Result<Lease, Fault> {
        let lease = self.leases.acquire(&self.name, true).await?;
        Ok(lease.expect("a patient waiter is never refused"))
    }

    /// Acquires the lease, or returns none if it is held. If its holder is overdue, it waits for up to the lease time
    /// until that has expired.
    ///
    /// # Errors
    /// As [`acquire`](Self::acquire), and when the journal cannot grant the lease now.
    ///
    /// # Cancel safety
    /// As [`acquire`](Self::acquire).
    pub async fn try_acquire(self) -> Result<Option<Lease>, Fault> {
        self.leases.acquire(&self.name, false).await
    }
}

catga_core::format_by!(Debug for LeaseRequest, |it, f| f.debug_tuple("LeaseRequest").field(&it.name).finish());
