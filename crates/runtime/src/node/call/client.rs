//! A client that sends only the messages of one contract, so that the compiler checks what a module calls.

use std::marker::PhantomData;

use catga_vocabulary::{Answer, Command, Contract, Failure, Fault, FaultCode, Offers, Query};

use crate::{Node, NodeHandle};

/// A client of one contract. Sending a message that is not in the contract is a compile error.
///
/// `Client<Orders>` is a client of the service `Orders`. If callers should not depend on the service's crate, declare a
/// contract in a separate crate and use that instead.
///
/// # Example
/// ```
/// # use catga::prelude::*;
/// # #[derive(Event, Serialize, Deserialize)]
/// # #[event(name = "account.deposited", stream = Account, key = account)]
/// # struct Deposited { account: u64, cents: u64 }
/// # #[derive(Clone, Default)]
/// # struct Account { cents: u64 }
/// # #[aggregate(name = "account")]
/// # impl Account { fn deposited(&mut self, event: &Deposited) { self.cents += event.cents; } }
/// # #[derive(Command, Serialize, Deserialize)]
/// # #[command(name = "account.deposit", reply = u64)]
/// # struct Deposit { account: u64, cents: u64 }
/// # struct Bank;
/// # #[service]
/// # impl Bank {
/// #     async fn deposit(&self, cmd: Deposit, tx: &mut Tx) -> Answer<u64> {
/// #         let account = tx.open::<Account>(&cmd.account).await?;
/// #         Ok(account.emit(Deposited { account: cmd.account, cents: cmd.cents })?.cents)
/// #     }
/// # }
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> catga::Result<()> {
/// let node = Catga::builder().service(|_| Bank).start().await?;
/// let bank: Client<Bank> = node.client();
/// assert_eq!(bank.send(Deposit { account: 7, cents: 250 }).await, Ok(250));
/// # Ok(())
/// # }
/// ```
pub struct Client<C> {
    node: NodeRef,
    contract: PhantomData<fn(C)>,
}

#[derive(Clone)]
enum NodeRef {
    /// From `node.client()`. The client keeps the node running.
    Node(Node),
    /// From the wiring of a service, before the node has started.
    Wired(NodeHandle),
}

impl<C: Contract> Client<C> {
    pub(crate) fn of(node: Node) -> Self {
        Self { node: NodeRef::Node(node), contract: PhantomData }
    }

    pub(crate) fn wired(node: NodeHandle) -> Self {
        Self { node: NodeRef::Wired(node), contract: PhantomData }
    }

    /// Sends a command of the contract. A handler with a `Tx` is refused, and uses `tx.send`.
    ///
    /// # Errors
    /// A rejection of the handler, or a fault.
    ///
    /// # Cancel safety
    /// Dropping the future leaves the outcome unknown.
    pub async fn send<M: Command>(&self, command: M) -> Answer<M::Reply, M::Error>
    where
        C: Offers<M>,
    {
        self.node().map_err(Failure::Fault)?.send(command).await
    }

    /// Sends a query of the contract.
    ///
    /// # Errors
    /// A rejection of the handler, or a fault.
    pub async fn ask<M: Query>(&self, query: M) -> Answer<M::Reply, M::Error>
    where
        C: Offers<M>,
    {
        self.node().map_err(Failure::Fault)?.ask(query).await
    }

    fn node(&self) -> Result<Node, Fault> {
        match &self.node {
            NodeRef::Node(node) => Ok(node.clone()),
            NodeRef::Wired(node) => node.get().map_err(|fault| match fault.code() {
                FaultCode::Starting => Fault::new(
                    FaultCode::Starting,
                    format!("the client of `{}` was used before its node had started", C::NAME),
                ),
                _ => fault,
            }),
        }
    }
}

impl<C> Clone for Client<C> {
    fn clone(&self) -> Self {
        Self { node: self.node.clone(), contract: PhantomData }
    }
}

catga_vocabulary::debug_struct!([C: Contract] Client<C>, |_| contract: C::NAME);
