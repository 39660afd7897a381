use std::sync::{Mutex, MutexGuard, PoisonError};

/// Locks `mutex`. No update under these locks can stop halfway.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
