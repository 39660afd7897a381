use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use catga_host::{Host, timeout};
use catga_journal::Watermark;
use parking_lot::Mutex;

use super::table::Table;
use crate::scheduler::SIGNALLED;

/// A lease that this process holds, from [`Node::lease`](crate::Node::lease). The node renews it until its last clone
/// is dropped.
///
/// A process that was paused may act although its lease has passed to another. So pass the [`token`](Self::token) to
/// whatever the lease protects.
#[derive(Clone)]
#[must_use = "the lease is released when this is dropped"]
pub struct Lease(Arc<Handle>);

struct Handle {
    grant: Arc<Grant>,
    table: Arc<Table>,
}

/// A lease, from its record to its release.
pub(super) struct Grant {
    pub(super) name: Arc<str>,
    token: u64,
    /// The clock is read under this lock, so that a lease that was seen as lost is never extended.
    valid_until: Mutex<Duration>,
    revoked: Watermark,
    /// True if the program no longer acts under it.
    is_given_up: AtomicBool,
    released: Watermark,
}

impl Lease {
    pub(super) fn new(grant: Arc<Grant>, table: Arc<Table>) -> Self {
        Self(Arc::new(Handle { grant, table }))
    }

    /// The name of the lease.
    pub fn name(&self) -> &str {
        &self.0.grant.name
    }

    /// The fencing token. It is greater than that of each earlier holder of this lease. After a restore, that needs
    /// clocks that have passed the time of the last grant.
    pub fn token(&self) -> u64 {
        self.0.grant.token
    }

    /// False once the lease is [lost](Self::lost) or released.
    pub fn is_held(&self) -> bool {
        self.0.grant.time_left(&*self.0.table.host).is_some()
    }

    /// Ready once the lease is lost: no renewal has succeeded for nine tenths of `limits.lease_time`, the node
    /// stops, or a clone has released it. The program has the last tenth to stop its work. A lost lease stays lost.
    ///
    /// # Panics
    /// Outside of a runtime of tokio. A plain thread asks [`is_held`](Self::is_held).
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub async fn lost(&self) {
        let grant = &self.0.grant;
        let host = &*self.0.table.host;
        while let Some(left) = grant.time_left(host) {
            let _ = timeout(host, left, grant.revoked.reach(SIGNALLED)).await;
        }
    }

    /// Releases the lease for all its clones, and waits until that is recorded, for at most `limits.deadline`.
    /// Dropping the last clone releases it too, without waiting.
    ///
    /// # Panics
    /// Outside of a runtime of tokio. A plain thread drops its clone.
    ///
    /// # Cancel safety
    /// After the first poll, the lease is released in the background.
    pub async fn release(self) {
        self.0.give_up();
        let Handle { grant, table } = &*self.0;
        let _ = timeout(&*table.host, table.deadline, grant.released()).await;
    }

    /// Makes it lost. It passes on once its last clone is dropped, or the time to stop is over.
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
    /// It does not lock the table, whose owner may drop a lease.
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
        let (revoked, is_given_up, released) = Default::default();
        Self { name, token, valid_until: Mutex::new(valid_until), revoked, is_given_up, released }
    }

    /// None if it is lost.
    pub(super) fn time_left(&self, host: &dyn Host) -> Option<Duration> {
        let valid_until = self.valid_until.lock();
        // In a test with virtual time, a plain thread reads another clock.
        let is_revoked = self.revoked.get() >= SIGNALLED;
        valid_until.checked_sub(host.now()).filter(|left| !left.is_zero() && !is_revoked)
    }

    /// Has no effect on a lost lease.
    pub(super) fn extend(&self, host: &dyn Host, until: Duration) {
        let mut valid_until = self.valid_until.lock();
        if host.now() < *valid_until {
            *valid_until = until;
        }
    }

    pub(super) fn revoke(&self, host: &dyn Host) {
        let mut valid_until = self.valid_until.lock();
        *valid_until = host.now().min(*valid_until);
        drop(valid_until);
        self.revoked.advance(SIGNALLED);
    }

    /// When another process may get it, if the program has `margin` to stop after the loss.
    pub(super) fn ends_at(&self, margin: Duration) -> Duration {
        match self.is_given_up.load(Ordering::Acquire) {
            true => Duration::ZERO,
            false => self.valid_until.lock().saturating_add(margin),
        }
    }

    pub(super) fn set_released(&self, host: &dyn Host) {
        self.revoke(host);
        self.released.advance(SIGNALLED);
    }

    pub(super) async fn released(&self) {
        self.released.reach(SIGNALLED).await;
    }
}
