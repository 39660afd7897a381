//! [`Late`], a reference to a node that can be handed out before the node exists.
//!
//! A service is built before its node starts, but may need a handle with which it calls the node later. The builder
//! gives the service an unset reference, and sets the reference when the node starts.

use std::sync::{Arc, OnceLock, Weak};

use catga_vocabulary::{Fault, FaultCode};

/// A reference to a node (or to one of its parts) that may not have started yet. Setting it also sets all its clones.
///
/// The reference is weak. The node owns the services that hold the reference, so a strong one would form a cycle.
pub(crate) struct Late<T: ?Sized>(Arc<OnceLock<Weak<T>>>);

impl<T: ?Sized> Late<T> {
    /// A reference to a node that has not started yet.
    pub(crate) fn unset() -> Self {
        Self(Arc::default())
    }

    /// A reference to a node that already exists.
    pub(crate) fn of(node: &Arc<T>) -> Self {
        Self(Arc::new(OnceLock::from(Arc::downgrade(node))))
    }

    /// Points this reference and its clones to `node`. Panics if the reference is already set.
    pub(crate) fn set(&self, node: &Arc<T>) {
        assert!(self.0.set(Arc::downgrade(node)).is_ok(), "a builder starts one node");
    }

    /// Returns the node.
    ///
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
