//! [`AnyBackend`], a [`Backend`] whose type is chosen at run time.
//!
//! It lets a configuration replace the backend of a program, and keeps the type of the backend out of the code that
//! starts a node.

use std::any::Any;
use std::fmt;
use std::sync::Arc;

use catga_host::{BoxFuture, Host};
use catga_vocabulary::{Fault, NodeName};

use crate::{Backend, Backups, Limits, Parts, StartFault};

/// A backend whose type is chosen at run time.
#[derive(Debug)]
pub struct AnyBackend(Box<dyn BoxedBackend>);

impl AnyBackend {
    /// Hides the type of `backend`.
    pub fn new(backend: impl Backend) -> Self {
        Self(Box::new(backend))
    }

    /// The backend, if it has the type `B`.
    pub fn get<B: Backend>(&self) -> Option<&B> {
        (&*self.0 as &dyn Any).downcast_ref()
    }
}

impl Backend for AnyBackend {
    fn check(&self, faults: &mut Vec<StartFault>) {
        self.0.check_boxed(faults);
    }

    fn set_limits(&mut self, limits: &Limits) {
        self.0.set_limits_boxed(limits);
    }

    fn set_backups(&mut self, backups: &Backups) {
        self.0.set_backups_boxed(backups);
    }

    fn forbid_founding_beside(&mut self, backups: &Backups) {
        self.0.forbid_founding_beside_boxed(backups);
    }

    fn open(
        self,
        host: Arc<dyn Host>,
        node: NodeName,
    ) -> impl Future<Output = Result<Parts, Fault>> + Send {
        self.0.open_boxed(host, node)
    }
}

/// The methods of [`Backend`] in a form that can be boxed. `Backend` itself cannot be a trait object, since its `open`
/// returns an `impl Future`.
trait BoxedBackend: Any + fmt::Debug + Send {
    fn check_boxed(&self, faults: &mut Vec<StartFault>);
    fn set_limits_boxed(&mut self, limits: &Limits);
    fn set_backups_boxed(&mut self, backups: &Backups);
    fn forbid_founding_beside_boxed(&mut self, backups: &Backups);
    fn open_boxed(self: Box<Self>, host: Arc<dyn Host>, node: NodeName) -> Opening;
}

/// The future that opens a journal.
type Opening = BoxFuture<'static, Result<Parts, Fault>>;

impl<B: Backend> BoxedBackend for B {
    fn check_boxed(&self, faults: &mut Vec<StartFault>) {
        self.check(faults);
    }

    fn set_limits_boxed(&mut self, limits: &Limits) {
        self.set_limits(limits);
    }

    fn set_backups_boxed(&mut self, backups: &Backups) {
        self.set_backups(backups);
    }

    fn forbid_founding_beside_boxed(&mut self, backups: &Backups) {
        self.forbid_founding_beside(backups);
    }

    fn open_boxed(self: Box<Self>, host: Arc<dyn Host>, node: NodeName) -> Opening {
        Box::pin((*self).open(host, node))
    }
}
