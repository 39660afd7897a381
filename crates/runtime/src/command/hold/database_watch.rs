//! Makes subscribers, jobs and the steps of sagas wait for a check of an inbox's database, while no connection of
//! that inbox on this node would notice that the database has gone back.
//!
//! After an outage, the program's pool may be back before the inbox. A database that does not answer stops no work: a
//! step that needs it fails, and its next attempt waits for the next check.

use std::sync::atomic::{AtomicBool, Ordering};

use catga_journal::Watermark;
use tokio::sync::Notify;

/// How far this node has checked the database of one inbox.
#[derive(Debug, Default)]
pub(crate) struct DatabaseWatch {
    /// True while the inbox has a connection that has passed the check.
    is_connected: AtomicBool,
    /// True for a short time after a check.
    is_fresh: AtomicBool,
    wanted: Notify,
    /// Counts the checks.
    checks: Watermark,
}

/// Says that the inbox watches its database, until it is dropped.
pub(crate) struct Connected<'a>(&'a DatabaseWatch);

impl DatabaseWatch {
    pub(crate) fn is_due(&self) -> bool {
        !self.is_connected.load(Ordering::Acquire) && !self.is_fresh.load(Ordering::Acquire)
    }

    /// Waits for the check that is due, if one is.
    pub(crate) async fn done(&self) {
        let next = self.checks.get().next();
        if self.is_due() {
            self.wanted.notify_one();
            self.checks.reach(next).await;
        }
    }

    pub(crate) fn connected(&self) -> Connected<'_> {
        self.is_connected.store(true, Ordering::Release);
        Connected(self)
    }

    /// Ends the validity of the last check, and waits until some work needs another.
    pub(crate) async fn until_wanted(&self) {
        self.is_fresh.store(false, Ordering::Release);
        self.wanted.notified().await;
    }

    /// Lets the waiting work go on. A hold must be in force by now.
    pub(crate) fn checked(&self) {
        self.is_fresh.store(true, Ordering::Release);
        self.checks.advance(self.checks.get().next());
    }
}

impl Drop for Connected<'_> {
    fn drop(&mut self) {
        self.0.is_fresh.store(false, Ordering::Release);
        self.0.is_connected.store(false, Ordering::Release);
    }
}
