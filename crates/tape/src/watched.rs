use std::pin::pin;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

/// A watched value that wakes its waiters in FIFO order. tokio's `watch` wakes them in random order, which would make
/// simulations nondeterministic.
#[derive(Debug)]
pub(crate) struct Watched<T> {
    value: Mutex<T>,
    changed: Notify,
}

impl<T> Watched<T> {
    pub(crate) fn new(value: T) -> Self {
        Self { value: Mutex::new(value), changed: Notify::new() }
    }

    /// The value. A change through the guard wakes no task.
    pub(crate) fn lock(&self) -> MutexGuard<'_, T> {
        self.value.lock()
    }

    pub(crate) fn change<R>(&self, change: impl FnOnce(&mut T) -> R) -> R {
        let result = change(&mut self.lock());
        self.changed.notify_waiters();
        result
    }

    /// Waits until `find` returns a result.
    pub(crate) async fn wait_for<R>(&self, mut find: impl FnMut(&mut T) -> Option<R>) -> R {
        loop {
            // `Notified` receives notifications from its creation, before its first poll.
            let changed = pin!(self.changed.notified());
            if let Some(found) = find(&mut self.lock()) {
                return found;
            }
            changed.await;
        }
    }
}
