//! [`NodeHandle`], a weak reference by which a service reaches the node that runs it.

use catga_vocabulary::Fault;

use crate::Node;
use crate::base::late::Late;
use crate::node::NodeInner;
use crate::node::call::in_tx::TxMark;

/// A handle to the node that runs a service, for features that a [`Client`](crate::Client) lacks: the members of the
/// cluster, or a query at another read level.
///
/// [`Wiring::node_handle`](crate::Wiring::node_handle) returns the handle while the service is built, and so before the
/// node has started.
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
/// # #[derive(Command, Serialize, Deserialize)]
/// # #[command(name = "customer.welcome", reply = u64)]
/// # struct Welcome { account: u64 }
/// struct Customers { node: catga::NodeHandle }
///
/// #[service]
/// impl Customers {
///     async fn welcome(&self, Welcome { account }: Welcome) -> Answer<u64> {
///         let node = self.node.get()?;
///         node.send(Deposit { account, cents: 500 }).key(format!("welcome-{account}")).await
///     }
/// }
///
/// let builder = Catga::builder().service(|_| Bank).service(|wiring| Customers { node: wiring.node_handle() });
/// ```
#[derive(Clone)]
pub struct NodeHandle(Late<NodeInner>, TxMark);

impl NodeHandle {
    pub(crate) fn of(node: Late<NodeInner>) -> Self {
        Self(node, TxMark::NONE)
    }

    /// Returns the node. A service must not store the result: the node owns its services, so it would own itself and
    /// never be dropped.
    ///
    /// # Errors
    /// A fault before the node has started, and after it has stopped.
    pub fn get(&self) -> Result<Node, Fault> {
        Ok(super::Node(self.0.get()?, self.1.clone()))
    }
}

catga_vocabulary::format_by!(Debug for NodeHandle, |_, f| f.write_str("NodeHandle"));
