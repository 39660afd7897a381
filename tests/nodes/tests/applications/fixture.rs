//! Orders, whose saga each test writes itself, and payments, which it imports.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
pub(crate) use std::time::Duration;

pub(crate) use catga::FaultCode;
use catga::admin::SagaHandle;
pub(crate) use catga::applications::{CallFaults, Export, Import, MemoryCalls};
pub(crate) use catga::errors::Outcome;
pub(crate) use catga::prelude::*;
use catga::resilience::Retry;
pub(crate) use catga::status::SagaState;
use catga::status::SagaStatus;
use catga::{Builder, Context, Limits, Personal, RootKeys};
use catga_host::{BoxFuture, Host};
pub(crate) use catga_testkit::run;
use catga_testkit::{VirtualHost, Wait};
use catga_tests::TestCluster;
pub(crate) use catga_tests::fault;

pub(crate) const SECOND: Duration = Duration::from_secs(1);
pub(crate) const MINUTE: Duration = Duration::from_secs(60);
pub(crate) const DAY: Duration = Duration::from_hours(24);
pub(crate) const ORDERS: usize = 0;
pub(crate) const PAYMENTS: usize = 1;

#[derive(Clone, Debug, PartialEq, DomainError, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum Declined {
    #[error("only {0} cents are allowed")]
    TooMuch(i64),
    #[error("the till is closed")]
    #[rejection(kind = Forbidden)]
    Closed,
}

/// Replies with the balance of the account.
pub(crate) type Reply = Answer<i64, Declined>;

/// Takes a `Tx`. Negative cents are a refund, and zero is invalid.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "pay.charge", reply = i64, error = Declined)]
pub(crate) struct Charge {
    pub(crate) cents: i64,
}

/// Takes no `Tx`, and needs these seconds. After two it fails.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "pay.ring", reply = i64, error = Declined)]
pub(crate) struct Ring(pub(crate) u64);

/// A saga that charges 7 cents, and answers after these seconds. After two it fails, and after four it pauses.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "pay.transfer", reply = i64, error = Declined)]
pub(crate) struct Transfer(pub(crate) u64);

#[derive(Query, Serialize, Deserialize)]
#[query(name = "pay.whoami", reply = String)]
pub(crate) struct WhoAmI;

contract! { pub(crate) PaymentsApi: Charge, Ring, Transfer, WhoAmI }

#[derive(Debug, Event, Serialize, Deserialize)]
#[event(name = "pay.charged", stream = Account, key = account)]
pub(crate) struct Charged {
    pub(crate) account: u32,
    pub(crate) cents: i64,
}

#[derive(Debug, Event, Serialize, Deserialize)]
#[event(name = "pay.signed", stream = Account, key = account)]
pub(crate) struct Signed {
    pub(crate) account: u32,
    pub(crate) name: Personal<String>,
}

/// It is not exported.
#[derive(Event, Serialize, Deserialize)]
#[event(name = "pay.closed", stream = Account, key = account)]
pub(crate) struct Closed {
    pub(crate) account: u32,
}

#[derive(Clone, Default)]
pub(crate) struct Account(i64);

#[aggregate(name = "account", ended = "1m")]
impl Account {
    fn charged(&mut self, event: &Charged) {
        self.0 += event.cents;
    }
    fn signed(&mut self, _event: &Signed) {}
    fn closed(&mut self, _event: &Closed) {}
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "pay.close")]
pub(crate) struct Close(pub(crate) u32);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "pay.sign")]
pub(crate) struct Sign(pub(crate) String);

#[derive(Default)]
pub(crate) struct Till {
    pub(crate) is_closed: AtomicBool,
    pub(crate) rings: AtomicU32,
    /// The number of the attempt that the last ring has read.
    pub(crate) attempt: AtomicU32,
}

pub(crate) struct Payments(pub(crate) Arc<Till>);

#[service]
impl Payments {
    async fn charge(&self, Charge { cents }: Charge, tx: &mut Tx) -> Reply {
        let account = tx.open::<Account>(&1).await?;
        match cents {
            _ if self.0.is_closed.load(Ordering::Relaxed) => Err(Declined::Closed.into()),
            0 => Err(Fault::invalid("no cents").into()),
            1001.. => Err(Declined::TooMuch(1000).into()),
            _ => Ok(account.emit(Charged { account: 1, cents })?.into_state().0),
        }
    }

    async fn ring(&self, Ring(seconds): Ring) -> Reply {
        let rings = self.0.rings.fetch_add(1, Ordering::Relaxed) + 1;
        self.0.attempt.store(Context::current().attempt(), Ordering::Relaxed);
        tokio::time::sleep(Duration::from_secs(seconds)).await;
        match seconds {
            2 => Err(Fault::new(FaultCode::LogUnavailable, "a nested call has failed").into()),
            13 => Err(Fault::internal("the bell is broken").into()),
            _ => Ok(rings.into()),
        }
    }

    async fn transfer(&self, Transfer(seconds): Transfer, saga: &Saga) -> Reply {
        let balance = saga.send(Charge { cents: 7 }).compensate(Charge { cents: -7 }).await?;
        saga.sleep(Duration::from_secs(seconds)).await;
        assert_ne!(seconds, 4, "it pauses");
        if seconds == 2 { Err(Fault::internal("it fails").into()) } else { Ok(balance) }
    }

    async fn who(&self, _: WhoAmI) -> Answer<String> {
        Ok(Context::current().qualified_principal().unwrap_or_default().to_string())
    }

    async fn close(&self, Close(account): Close, tx: &mut Tx) -> Answer<()> {
        tx.load::<Account>(&account).await?.expect("it exists").end(Closed { account });
        Ok(())
    }

    async fn sign(&self, Sign(name): Sign, tx: &mut Tx) -> Answer<()> {
        let name = tx.person("ann").await?.encrypt(&name)?;
        tx.append(Signed { account: 2, name });
        Ok(())
    }
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "flow", reply = i64, error = Declined)]
pub(crate) struct Flow;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "transact", reply = i64, error = Declined)]
pub(crate) enum Transact {
    SendCharge(i64),
    SendTransfer(u64),
    /// Sends a [`Ring`] that fails, with three attempts.
    RingThrice,
    /// Sends a [`Transfer`] named `transfer`, and keeps its status.
    WatchTransfer,
    Call,
    Load,
    Append,
}

pub(crate) type Function = for<'a> fn(&'a Saga) -> BoxFuture<'a, Reply>;

/// A [`Function`] with this body.
macro_rules! function {
    (|$saga:pat_param| $body:expr) => {{
        let function: Function = |$saga| Box::pin(async move { $body });
        function
    }};
}
pub(crate) use function;

pub(crate) struct Orders(pub(crate) Function, pub(crate) Client<PaymentsApi>);

#[service]
impl Orders {
    async fn flow(&self, _: Flow, saga: &Saga) -> Reply {
        self.0(saga).await
    }

    async fn transact(&self, cmd: Transact, tx: &mut Tx) -> Reply {
        match cmd {
            Transact::SendCharge(cents) => _ = tx.send(Charge { cents }),
            Transact::SendTransfer(seconds) => _ = tx.send(Transfer(seconds)),
            Transact::RingThrice => _ = tx.send(Ring(13)).retry(Retry::fixed(3, SECOND)),
            Transact::WatchTransfer => _ = tx.send(Transfer(0)).named("transfer").keep_status(DAY),
            Transact::Call => _ = self.1.send(Charge { cents: 1 }).await?,
            Transact::Load => _ = tx.load::<Account>(&1).await?,
            Transact::Append => tx.append(Charged { account: 1, cents: 1 }),
        }
        Ok(0)
    }
}

pub(crate) fn export(calls: &MemoryCalls) -> Export {
    let export = Export::new().contract::<PaymentsApi>().events::<(Charged, Signed)>().people();
    export.trusted_caller("orders").caller("backoffice").over(calls.of("payments"))
}

pub(crate) fn import(calls: &MemoryCalls, caller: &str) -> Import<PaymentsApi> {
    Import::new("payments", calls.of(caller)).contract::<PaymentsApi>()
}

pub(crate) fn orders(function: Function, import: Import<PaymentsApi>) -> Builder {
    let mut limits = Limits::default();
    limits.retry_period = MINUTE;
    Catga::builder().limits(limits).service(move |it| Orders(function, it.client())).import(import)
}

/// Both applications, each with a data directory on its own machine.
pub(crate) struct Shop {
    pub(crate) host: Arc<VirtualHost>,
    pub(crate) calls: MemoryCalls,
    pub(crate) till: Arc<Till>,
    pub(crate) function: Function,
    pub(crate) configure: fn(Import<PaymentsApi>) -> Import<PaymentsApi>,
    /// Whether both applications have tenants, who share the accounts.
    pub(crate) has_tenants: bool,
    pub(crate) machines: TestCluster,
    dirs: [&'static str; 2],
    nodes: [Option<Node>; 2],
}

impl Shop {
    /// Starts neither application.
    pub(crate) fn new(host: &Arc<VirtualHost>, function: Function) -> Self {
        Self {
            host: host.clone(),
            calls: MemoryCalls::new(),
            till: Arc::default(),
            function,
            configure: |import| import.events::<(Charged,)>(),
            has_tenants: false,
            machines: TestCluster::on_raft(host, host.seed(), 2),
            dirs: ["/data"; 2],
            nodes: [None, None],
        }
    }

    pub(crate) async fn start(host: &Arc<VirtualHost>, function: Function) -> Self {
        let mut shop = Self::new(host, function);
        shop.restart(PAYMENTS).await;
        shop.restart(ORDERS).await;
        shop.pass(SECOND).await;
        shop
    }

    pub(crate) async fn without_saga(host: &Arc<VirtualHost>) -> Self {
        Self::start(host, function!(|_| Ok(0))).await
    }

    pub(crate) async fn power_cut(&mut self, application: usize) {
        self.machines.power_cut(application).await;
        self.nodes[application] = None;
    }

    pub(crate) async fn restart(&mut self, application: usize) {
        self.power_cut(application).await;
        self.start_again(application).await;
    }

    /// Unlike a power cut, a kill keeps what is not synced.
    pub(crate) async fn kill_and_restart(&mut self, application: usize) {
        self.machines.kill(application).await;
        self.nodes[application] = None;
        self.start_again(application).await;
    }

    async fn start_again(&mut self, application: usize) {
        self.try_start(application).await.expect("it starts");
    }

    pub(crate) async fn try_start(
        &mut self,
        application: usize,
    ) -> Result<(), catga::errors::StartError> {
        let till = self.till.clone();
        let mut builder = match application {
            ORDERS => orders(self.function, (self.configure)(import(&self.calls, "orders"))),
            _ => Catga::builder().service(|_| Payments(till)).export(export(&self.calls)),
        };
        if self.has_tenants {
            builder = builder.separate_tenants().shared_by_tenants::<Account>();
        }
        let keys = RootKeys::parse(&format!("{application}").repeat(64)).expect("a key");
        let builder = self.machines.assign(application, builder.personal_data(keys));
        let node = Box::pin(builder.data_dir(self.dirs[application]).start()).await;
        self.nodes[application] = Some(node?);
        Ok(())
    }

    pub(crate) async fn back_up(&self, application: usize) {
        self.node(application).backup("/backups").await.expect("a backup");
    }

    pub(crate) async fn restore(&mut self, application: usize) {
        let name = self.node(application).name().to_string();
        self.power_cut(application).await;
        self.machines.host(application).power_on();
        let (host, latest): (Arc<dyn Host>, _) =
            (self.machines.host(application).clone(), catga::tools::Which::Latest);
        catga::tools::restore_on(&host, "/backups", latest, "/restored", name)
            .await
            .expect("restored");
        self.dirs[application] = "/restored";
        self.restart(application).await;
    }

    pub(crate) fn node(&self, application: usize) -> &Node {
        self.nodes[application].as_ref().expect("it runs")
    }

    pub(crate) fn disturb(&self, change: impl FnOnce(&mut CallFaults)) {
        let mut faults = CallFaults::default();
        change(&mut faults);
        self.calls.disturb(self.host.clone(), faults);
    }

    pub(crate) async fn pass(&self, time: Duration) {
        self.host.sleep(time).await;
    }

    /// Begins or joins the saga, and waits for its answer.
    pub(crate) async fn flow(&self, within: Duration) -> Reply {
        self.node(ORDERS).send(Flow).key("k").deadline(within).await
    }

    /// Begins or joins the saga, which must not answer within `time`.
    pub(crate) async fn assert_running_for(&self, time: Duration) {
        assert_eq!(fault(self.flow(time).await).code(), FaultCode::SagaRunning);
    }

    pub(crate) fn saga(&self) -> SagaHandle<'_> {
        self.node(ORDERS).saga::<Flow>("k")
    }

    pub(crate) async fn reach(&self, state: SagaState) -> SagaStatus {
        for _ in 0..300 {
            let status = self.saga().status().await.expect("it exists");
            if status.summary.state == state {
                return status;
            }
            self.pass(SECOND).await;
        }
        panic!("not {state:?}: {:#?}", self.saga().status().await);
    }

    /// Waits until the journal of `application` has exactly these charges.
    pub(crate) async fn assert_charges(&self, application: usize, cents: &[i64]) {
        for _ in 0..120 {
            if charges(self.node(application)).await == cents {
                break;
            }
            self.pass(SECOND).await;
        }
        assert_eq!(
            charges(self.node(application)).await,
            cents,
            "{:?}",
            self.node(ORDERS).health()
        );
    }

    /// Waits until `application` has a finding with `text`, or no finding if that is empty.
    pub(crate) async fn assert_finds(&self, application: usize, text: &str) {
        let findings = || self.node(application).health().degraded;
        let holds = || {
            if text.is_empty() { findings().is_empty() } else { findings().concat().contains(text) }
        };
        for _ in 0..120 {
            if holds() {
                return;
            }
            self.pass(SECOND).await;
        }
        Wait::secs(1).until(&format!("{text:?} in {:?}", findings()), holds).await;
    }
}

pub(crate) async fn charges(node: &Node) -> Vec<i64> {
    let page = node.events().all_tenants().of::<Charged>().page(1000).await.expect("readable");
    page.events.iter().map(|event| event.decode::<Charged>().expect("a charge").cents).collect()
}
