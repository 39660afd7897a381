use std::marker::PhantomData;

use crate::saga::Saga;
use crate::{Answer, CommandKind, Format, Kind, QueryKind, Registrar, Request, Service, Tx};

/// The handler of one message in a service.
///
/// `#[service]` on an impl block implements this for each method; the type of the first argument is the
/// message. A manual implementation:
///
/// ```
/// # use catga_vocabulary::*;
/// # fn demo<CreateOrder, Order, OrderError, F>()
/// # where F: Format, OrderError: DomainError, Order: Wire,
/// #     CreateOrder: Request<Kind = CommandKind, Reply = Order, Error = OrderError> {}
/// struct Orders;
///
/// impl<M> Handle<M> for Orders
/// where
///     M: Request<Kind = CommandKind, Reply = u64>,
/// {
///     type Scope = Durable;
///
///     async fn handle(&self, _message: M, tx: &mut Tx) -> Answer<u64, M::Error> {
///         Ok(tx.now().as_millis())
///     }
/// }
/// ```
#[diagnostic::on_unimplemented(
    message = "the service `{Self}` has no handler for `{M}`",
    label = "no method of a `#[service]` block of `{Self}` takes `{M}`",
    note = "add `async fn …(&self, message: {M}) -> Answer<Reply, Error>` to the `#[service]` \
            block; a command's handler may also take `tx: &mut Tx`"
)]
pub trait Handle<M: Request>: Send + Sync + 'static {
    /// [`Durable`] for a handler that takes a [`Tx`], [`Journalled`] for a saga, otherwise [`Plain`].
    type Scope: ScopeFor<M::Kind>;

    /// Handles `message`. It may run several times for one command; the effect is recorded once.
    fn handle<'a>(
        &'a self,
        message: M,
        scope: <Self::Scope as Scope>::Argument<'a>,
    ) -> impl Future<Output = Answer<M::Reply, M::Error>> + Send + 'a;
}

/// The second argument of a handler: a transaction, a saga or nothing.
pub trait Scope: Sized + Send + Sync + 'static {
    /// `&mut Tx`, `&Saga` or `()`.
    type Argument<'a>: Send;

    /// True if the handler records an effect.
    const RECORDS: bool;

    /// Creates the argument from `tx`; none if the scope needs a transaction and there is none.
    fn argument<'a>(tx: Option<&'a mut Tx>) -> Option<Self::Argument<'a>>;

    /// Registers the handler with the method for this scope.
    fn register<S, M, R>(registrar: &mut R)
    where
        S: Service + Handle<M, Scope = Self>,
        M: Request,
        R: Registrar<S>;
}

/// The scope of a handler whose effect is recorded: it takes a [`Tx`].
#[derive(Debug)]
pub struct Durable;

/// The scope of a handler that records nothing and runs on the node that was called.
#[derive(Debug)]
pub struct Plain;

/// The scope of a handler whose steps are recorded: it takes a [`Saga`].
#[derive(Debug)]
pub struct Journalled<F>(PhantomData<F>);

impl<F: Format> Scope for Journalled<F> {
    type Argument<'a> = &'a Saga<F>;

    const RECORDS: bool = true;

    fn argument<'a>(_tx: Option<&'a mut Tx>) -> Option<Self::Argument<'a>> {
        None
    }

    fn register<S, M, R>(registrar: &mut R)
    where
        S: Service + Handle<M, Scope = Self>,
        M: Request,
        R: Registrar<S>,
    {
        registrar.saga::<M, F>();
    }
}

impl Scope for Durable {
    type Argument<'a> = &'a mut Tx;

    const RECORDS: bool = true;

    fn argument<'a>(tx: Option<&'a mut Tx>) -> Option<Self::Argument<'a>> {
        tx
    }

    fn register<S, M, R>(registrar: &mut R)
    where
        S: Service + Handle<M, Scope = Self>,
        M: Request,
        R: Registrar<S>,
    {
        registrar.durable::<M>();
    }
}

impl Scope for Plain {
    type Argument<'a> = ();

    const RECORDS: bool = false;

    fn argument<'a>(_tx: Option<&'a mut Tx>) -> Option<Self::Argument<'a>> {
        Some(())
    }

    fn register<S, M, R>(registrar: &mut R)
    where
        S: Service + Handle<M, Scope = Self>,
        M: Request,
        R: Registrar<S>,
    {
        registrar.plain::<M>();
    }
}

/// The scopes that a kind of message allows.
#[diagnostic::on_unimplemented(
    message = "the handler of a query cannot take a `Tx` or a `Saga`",
    label = "a query changes nothing, so there is nothing to record",
    note = "read through a `View`, or make the message a command"
)]
pub trait ScopeFor<K: Kind>: Scope {}

impl ScopeFor<CommandKind> for Durable {}
impl<F: Format> ScopeFor<CommandKind> for Journalled<F> {}
impl ScopeFor<CommandKind> for Plain {}
impl ScopeFor<QueryKind> for Plain {}
