use std::any::TypeId;

use crate::{Message, Request};

/// The messages that a client may send to a service.
///
/// Each service is a contract of all its messages. `contract!` declares one without the service, such as in a
/// crate for clients.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a contract",
    label = "not a list of messages",
    note = "name a service, or what a `contract!` declares"
)]
pub trait Contract: 'static {
    /// The name of the contract in errors.
    const NAME: &'static str;

    /// Adds all messages of the contract to `list`.
    fn messages(list: &mut ContractList);
}

/// Marks a contract that contains the message `M`.
#[diagnostic::on_unimplemented(
    message = "`{M}` is outside the contract `{Self}`",
    label = "no message of this contract",
    note = "add a handler of `{M}` to the service, or name `{M}` in the `contract!`; or use the \
            client of the service that handles it"
)]
pub trait Offers<M: Request>: Contract {}

/// A contract that `contract!` has declared. Only such a contract can cross between applications.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be exported or imported",
    note = "declare the messages that both applications share: `contract! {{ pub PaymentsApi: Charge, Refund }}`"
)]
pub trait DeclaredContract: Contract {
    /// Passes the type of each message to `visitor`.
    fn visit(visitor: &mut impl RequestVisitor);
}

/// Receives the types of the messages of a contract.
pub trait RequestVisitor {
    /// Receives one type.
    fn visit<M: Request>(&mut self);
}

/// The messages of a contract.
#[derive(Debug, Default)]
pub struct ContractList {
    messages: Vec<(TypeId, &'static str)>,
}

impl ContractList {
    /// The messages of the contract `C`.
    pub fn of<C: Contract>() -> Self {
        let mut list = Self::default();
        C::messages(&mut list);
        list
    }

    /// Adds the message `M`.
    pub fn push<M: Request>(&mut self) {
        self.messages.push((TypeId::of::<M>(), <M as Message>::NAME));
    }

    /// The type and name of each message.
    pub fn iter(&self) -> impl Iterator<Item = (TypeId, &'static str)> {
        self.messages.iter().copied()
    }
}
