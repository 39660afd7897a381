//! The traits of services, subscribers, layers and contracts. A service passes its handlers and subscribers to a
//! registrar, which the runtime implements.

mod contract;
mod layer;
mod subscriber;

use std::sync::Arc;

pub use self::contract::{Contract, ContractList, DeclaredContract, Offers, RequestVisitor};
pub use self::layer::{Call, Class, Identity, Layer, Settled, Stack};
pub use self::subscriber::error::{ReturnedError, SubscriberError};
pub use self::subscriber::{Delivery, Each, OnFailure, StartFrom, Subscriber};
use crate::{Durable, Format, Handle, Journalled, Plain, Request};

/// A set of handlers and subscribers that share state.
///
/// `#[service]` on an impl block implements this and one [`Handle`] for each method.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a service",
    note = "put `#[service]` on the impl block with its handlers"
)]
pub trait Service: Sized + Send + Sync + 'static {
    /// The name of the service in errors, logs and metrics.
    const NAME: &'static str;

    /// Adds all handlers and subscribers of the service to `registrar`.
    fn register<R: Registrar<Self>>(registrar: &mut R);
}

/// Collects the handlers and subscribers of a service.
pub trait Registrar<S: Service> {
    /// Adds the handler of `M` with the method for its scope.
    fn handler<M>(&mut self)
    where
        M: Request,
        S: Handle<M>,
        Self: Sized,
    {
        <S::Scope as crate::Scope>::register::<S, M, Self>(self);
    }

    /// Adds a handler that takes a transaction.
    fn durable<M>(&mut self)
    where
        M: Request,
        S: Handle<M, Scope = Durable>;

    /// Adds a handler without a transaction, which runs on the node that was called.
    fn plain<M>(&mut self)
    where
        M: Request,
        S: Handle<M, Scope = Plain>;

    /// Adds a saga. The default ignores it.
    fn saga<M, F>(&mut self)
    where
        M: Request,
        F: Format,
        S: Handle<M, Scope = Journalled<F>>,
    {
    }

    /// Adds the outline of the saga that was added last, for the designer. The default ignores it.
    // It names no type, so that a wrong message causes no further compile error.
    #[doc(hidden)]
    fn outline(&mut self, _json: &'static str) {}

    /// Adds a subscriber that `make` creates from the service.
    fn subscriber<H: Subscriber>(&mut self, make: fn(Arc<S>) -> H);
}
