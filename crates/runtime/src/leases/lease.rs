//! A lease that this process has acquired: [`Lease`] is the program's handle, and [`Grant`] has the state behind it.
//!
//! | state | meaning | trigger | next state |
//! |---|---|---|---|
//! | held | the program may act | a renewal commits in time | held |
//! | | | no renewal commits in time, the node stops, or the run of a singleton ends | lost |
//! | | | the program releases the lease, or drops its last clone | ended |
//! | lost | the program must stop its work | the program releases the lease, or drops its last clone | ended |
//! | | | the *margin*, a tenth of the lease time, has passed | ended |
//! | ended | another process may get the lease | the holder task has deleted the record of the lease | released |
//! | any | | the holder task finds that the lease has expired, or that task is dropped | released |
//!
//! No field stores the state: it follows from a deadline, the clock and three flags. So the program sees the loss of a
//! lease even if the *holder task*, the background task that renews and releases this process's leases, is stuck.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use catga_host::{Host, timeout};
use catga_journal::Watermark;
use parking_lot::Mutex;

use super::table::LeaseTable;
use crate::scheduler::SIGNALLED;

/// A lease that this process holds, from [`Node::lease`](crate::Node::lease). The node renews it until its last clone
/// is dropped.
///
/// A process that was paused may still act after its lease has passed to another process. So pass the
/// [`token`](Self::token) to whatever the lease protects, which can then reject a token lower than one that it has
/// seen.
///
/// A task that blocks its thread can stop the renewal of all leases, so use `spawn_blocking` for such work.
///
/// A single node on a data directory frees its leases when it restarts. After a restore, a lease that the backup shows
/// as held passes on one lease time after `resume`. Each renewal is a small commit that stays in the history.
///
/// # Example
/// ```
/// # async fn print_labels(token: u64) {}
/// # async fn example(node: catga::Node) -> Result<(), catga::Fault> {
/// let lease = node.lease("printer").acquire().await?;
/// tokio::select! {
///     () = print_labels(lease.token()) => {}
///     () = lease.lost() => eprintln!("another process may have the printer now"),
/// }
/// lease.release().await;
/// # Ok(()) }
/// ```
#[derive(Clone)]
#[must_use = "the lease is released when this is dropped"]
pub struct Lease(Arc<Handle>);

/// The part that the clones of a [`Lease`] share. It is dropped with the last clone, and then gives the lease up.
struct Handle {
    grant: Arc<Grant>,
    table: Arc<LeaseTable>,
}

/// The state of one acquired lease, from when it is recorded until it is released. The [`LeaseTable`] has a reference
/// too, so a grant outlives the program's [`Lease`].
pub(super) struct Grant {
    pub(super) name: Arc<str>,
    token: u64,
    /// When the lease is lost, by the monotonic clock. Read the clock only while holding this lock. Otherwise one
    /// thread could extend a lease that another thread has just seen as lost.
    valid_until: Mutex<Duration>,
    /// Signalled when the lease is *revoked*, which makes it lost before its deadline. This wakes the callers of
    /// [`Lease::lost`].
    revoked: Watermark,
    /// True once the program has released the lease or dropped its last clone. The lease then ends at once, without the
    /// margin.
    is_given_up: AtomicBool,
    /// Signalled when the lease reaches the state *released*.
    released: Watermark,
}

impl Lease {
    pub(super) fn new(grant: Arc<Grant>, table: Arc<LeaseTable>) -> Self {
        Self(Arc::new(Handle { grant, table }))
    }

    /// The name of the lease.
    pub fn name(&self) -> &str {
        &self.0.grant.name
    }

    /// The fencing token. It is greater than the token of each earlier holder of this lease. After a restore from a
    /// backup, this is true only if the wall clocks show a later time than when the lease was last acquired.
    pub fn token(&self) -> u64 {
        self.0.grant.token
    }

    /// False once the lease is [lost](Self::lost) or released.
    pub fn is_held(&self) -> bool {
        self.0.grant.time_left(&*self.0.table.host).is_some()
    }

    /// Completes once the lease is lost: no renewal has succeeded for nine tenths of `limits.lease_time`, the node
    /// stops, or a clone has released it. The program has the last tenth to stop its work. A lost lease stays lost.
    ///
    /// # Panics
    /// Outside of a tokio runtime. On a plain thread, call [`is_held`](Self::is_held) instead.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub async fn lost(&self) {
        let grant = &self.0.grant;
        let host = &*self.0.table.host;
        // A renewal may extend the lease during the wait, so the time is checked again after each timeout.
        while let Some(left) = grant.time_left(host) {
            let _ = timeout(host, left, grant.revoked.reach(SIGNALLED)).await;
        }
    }

    /// Releases the lease for all its clones, and waits until the release is recorded, for at most `limits.deadline`.
    /// Dropping the last clone releases the lease too, without waiting.
    ///
    /// # Panics
    /// Outside of a tokio runtime. On a plain thread, drop the lease instead.
    ///
    /// # Cancel safety
    /// After the first poll, the lease is released in the background.
    pub async fn release(self) {
        self.0.give_up();
        let Handle { grant, table } = &*self.0;
        let _ = timeout(&*table.host, table.deadline, grant.released()).await;
    }

    /// Makes the lease lost for all its clones. It is released once its last clone is dropped, or once the margin in
    /// which the program may stop its work is over.
    pub(crate) fn revoke(&self) {
        self.0.grant.revoke(&*self.0.table.host);
        self.0.table.changed.notify_one();
    }
}

impl fmt::Debug for Lease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lease").field("name", &self.name()).field("token", &self.token()).finish()
    }
}

impl Handle {
    /// Ends the lease, and wakes the holder task to release it.
    ///
    /// This must not lock the table, because [`LeaseTable::hand_out`] may drop a lease while it holds that lock.
    fn give_up(&self) {
        self.grant.revoke(&*self.table.host);
        self.grant.is_given_up.store(true, Ordering::Release);
        self.table.changed.notify_one();
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.give_up();
    }
}

impl Grant {
    pub(super) fn new(name: Arc<str>, token: u64, valid_until: Duration) -> Self {
        Self {
            name,
            token,
            valid_until: Mutex::new(valid_until),
            revoked: Watermark::default(),
            is_given_up: AtomicBool::new(false),
            released: Watermark::default(),
        }
    }

    /// How long the lease is still held without another renewal. `None` if the lease is no longer held.
    pub(super) fn time_left(&self, host: &dyn Host) -> Option<Duration> {
        let valid_until = self.valid_until.lock();
        // Check the flag as well as the deadline. `revoke` moves `valid_until` to the present, but in a test with
        // virtual time, a plain thread reads a different clock than the tasks do, and might still see time left.
        let is_revoked = self.revoked.get() >= SIGNALLED;
        let left = valid_until.saturating_sub(host.now());
        if is_revoked || left.is_zero() { None } else { Some(left) }
    }

    /// Extends the lease after a renewal. Has no effect on a lost lease, since the program may have seen the loss.
    pub(super) fn extend(&self, host: &dyn Host, until: Duration) {
        let mut valid_until = self.valid_until.lock();
        if host.now() < *valid_until {
            *valid_until = until;
        }
    }

    /// Makes the lease lost now, unless it was lost earlier, and wakes the callers of [`Lease::lost`].
    pub(super) fn revoke(&self, host: &dyn Host) {
        let mut valid_until = self.valid_until.lock();
        *valid_until = host.now().min(*valid_until);
        drop(valid_until);
        self.revoked.advance(SIGNALLED);
    }

    /// When the lease ends, so that another process may get it. That is `margin` after the loss, which lets the program
    /// stop its work. A lease that the program has given up has ended already.
    pub(super) fn ends_at(&self, margin: Duration) -> Duration {
        if self.is_given_up.load(Ordering::Acquire) {
            return Duration::ZERO;
        }
        self.valid_until.lock().saturating_add(margin)
    }

    /// Marks the lease as released. It is revoked first, in case the program still holds it.
    pub(super) fn set_released(&self, host: &dyn Host) {
        self.revoke(host);
        self.released.advance(SIGNALLED);
    }

    /// Waits until the lease is released.
    pub(super) async fn released(&self) {
        self.released.reach(SIGNALLED).await;
    }
}
