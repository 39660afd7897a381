use std::sync::Arc;

use parking_lot::Mutex;

type Read<T> = Box<dyn Fn() -> Result<T, String> + Send + Sync>;

/// A value from files, such as a certificate. The files may be read again at each use, to notice a renewal.
pub(super) struct Renewed<T> {
    last: Mutex<Arc<T>>,
    read_again: Option<Read<T>>,
}

impl<T> Renewed<T> {
    pub(super) fn read(is_renewed: bool, read: Read<T>) -> Result<Self, String> {
        Ok(Self { last: Mutex::new(Arc::new(read()?)), read_again: is_renewed.then_some(read) })
    }

    pub(super) fn current(&self) -> Arc<T> {
        match self.read_again.as_ref().map(|read| read()) {
            Some(Ok(new)) => *self.last.lock() = Arc::new(new),
            // A certificate and its key are not replaced at the same moment.
            Some(Err(error)) => tracing::warn!(error, "using the former content of a TLS file"),
            None => {}
        }
        self.last.lock().clone()
    }
}

crate::debug_fields!(Renewed<T> { .. });
