//! Runs all shards of a program in one process.

use std::collections::BTreeSet;
use std::future::ready;
use std::sync::Arc;

use catga_calls::{
    CallError, CallHandler, CallRequest, CallResponse, CallTransport, MemoryCalls, Serving,
};
use catga_host::{BoxFuture, Host};
use catga_runtime::{Backend, Builder, Import, Node, Shards, StartError};
use catga_vocabulary::Layer;
use parking_lot::Mutex;

/// One node for each shard, connected in memory. A method panics if no shard has its `number`.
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
/// use catga::applications::{Export, Import, Shards};
/// use catga_testkit::{ShardCalls, TestShards};
///
/// contract! { BankApi: Deposit }
///
/// let shards = || Shards::hashed("accounts", 3).key(|it: &Deposit| it.account).streams::<Account>();
///
/// catga_testkit::run(1, async |host| {
///     let program = |number, calls: ShardCalls| {
///         Catga::builder()
///             .host(host.clone())
///             .service(|_| Bank)
///             .shard(number, Import::sharded(shards(), |_| calls.clone()).contract::<BankApi>())
///             .export(Export::new().contract::<BankApi>().trusted_shards(&shards()).caller("shop").over(calls))
///     };
///     let bank = TestShards::start(shards(), program).await.expect("they start");
///     assert_eq!(bank.node(0).send(Deposit { account: 7, cents: 30 }).await, Ok(30));
/// });
/// ```
#[derive(Debug)]
pub struct TestShards {
    shards: Shards,
    nodes: Vec<Node>,
    calls: MemoryCalls,
    isolated: Arc<Mutex<BTreeSet<String>>>,
}

/// The transport of one application among [`TestShards`].
#[derive(Clone, Debug)]
pub struct ShardCalls {
    application: String,
    calls: MemoryCalls,
    isolated: Arc<Mutex<BTreeSet<String>>>,
}

impl TestShards {
    /// Starts each shard. `program` gets its number, and the transport for its imports and its export.
    ///
    /// # Errors
    /// That of the first shard that does not start.
    pub async fn start<B: Backend, E: Layer, H: Layer>(
        shards: Shards,
        mut program: impl FnMut(usize, ShardCalls) -> Builder<B, E, H>,
    ) -> Result<Self, StartError> {
        let (nodes, calls, isolated) = Default::default();
        let mut this = Self { shards, nodes, calls, isolated };
        for (number, application) in this.shards.applications().iter().enumerate() {
            let node = program(number, this.calls_of(application)).start().await?;
            this.nodes.push(node);
        }
        Ok(this)
    }

    /// The node of a shard.
    pub fn node(&self, number: usize) -> &Node {
        &self.nodes[number]
    }

    /// The import of all shards for the application `caller`, which their export must admit.
    pub fn import(&self, caller: &str) -> Import {
        Import::sharded(self.shards.clone(), |_| self.calls_of(caller))
    }

    /// The transport of a further application, such as one that the shards call.
    pub fn calls_of(&self, application: &str) -> ShardCalls {
        let calls = self.calls.clone();
        let isolated = self.isolated.clone();
        ShardCalls { application: application.to_owned(), calls, isolated }
    }

    /// Fails all calls to and from a shard, until [`heal`](Self::heal). Its node keeps running.
    pub fn isolate(&self, number: usize) {
        self.isolated.lock().insert(self.shards.applications()[number].clone());
    }

    /// Connects all shards again.
    pub fn heal(&self) {
        self.isolated.lock().clear();
    }
}

impl ShardCalls {
    fn check_path(&self, callee: &str) -> Result<(), String> {
        let isolated = self.isolated.lock();
        let shard = isolated.get(callee).or(isolated.get(&self.application));
        shard.map_or(Ok(()), |shard| Err(format!("the test has isolated `{shard}`")))
    }
}

impl CallTransport for ShardCalls {
    fn check(&self) -> Result<(), String> {
        self.calls.of(&self.application).check()
    }

    fn call(
        &self,
        host: &Arc<dyn Host>,
        callee: &str,
        request: CallRequest,
    ) -> BoxFuture<'static, Result<CallResponse, CallError>> {
        if let Err(why) = self.check_path(callee) {
            return Box::pin(ready(Err(CallError::NotSent(why))));
        }
        let response = self.calls.of(&self.application).call(host, callee, request);
        let this = self.clone();
        let callee = callee.to_owned();
        Box::pin(async move {
            let response = response.await?;
            // A copy has a call open at all times, which would still bring events.
            this.check_path(&callee).map(|()| response).map_err(CallError::Unknown)
        })
    }

    fn reports_loss(&self, _callee: &str) -> bool {
        true
    }

    fn serve(&self, handler: Arc<dyn CallHandler>) -> BoxFuture<'static, Result<Serving, String>> {
        self.calls.of(&self.application).serve(handler)
    }
}

catga_host::format_as!(Display for ShardCalls, |it| "test shards as `{}`", it.application);
