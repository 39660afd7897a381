use std::sync::{Arc, OnceLock, Weak};

use catga_core::{Fault, FaultCode};

/// A reference to a node that may not have started yet. It is weak, since the node owns the services that hold it.
pub(crate) struct Late<T: ?Sized>(Arc<OnceLock<Weak<T>>>);

impl<T: ?Sized> Late<T> {
    pub(crate) fn unset() -> Self {
        Self(Arc::default())
    }

    pub(crate) fn of(node: &Arc<T>) -> Self {
        Self(Arc::new(OnceLock::from(Arc::downgrade(node))))
    }

    pub(crate) fn set(&self, node: &Arc<T>) {
        assert!(self.0.set(Arc::downgrade(node)).is_ok(), "a builder starts one node");
    }

    /// # Errors
    /// Before the node has started, and after it has stopped.
    pub(crate) fn get(&self) -> Result<Arc<T>, Fault> {
        let Some(node) = self.0.get() else {
            return Err(Fault::new(FaultCode::Starting, "the node has not started yet"));
        };
        node.upgrade().ok_or_else(|| Fault::new(FaultCode::ShuttingDown, "the node has stopped"))
    }
}

impl<T: ?Sized> Clone for Late<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}
