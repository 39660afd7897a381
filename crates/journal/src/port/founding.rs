//! The check that a node makes before it creates a new journal.

use std::fmt;

use catga_host::BoxFuture;

/// Decides whether a new, empty journal may be founded.
///
/// A single node asks if its directory has no log, and a node on servers if those have no journal. The members of a
/// cluster ask while all of them are reachable and none belongs to a cluster; the answer of the member with the lowest
/// name decides. A node that has data, or that joins a cluster, never asks.
pub trait FoundingGate: fmt::Debug + Send + Sync {
    /// Completes when the journal may be founded, which may be never. The gate itself reports why it waits.
    ///
    /// # Cancel safety
    /// It must be cancel-safe. A node drops the future when a peer stops, or when a journal appears.
    fn permission(&self) -> BoxFuture<'_, ()>;
}
