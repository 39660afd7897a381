//! A bank that the test can take down, and a service that calls it from each kind of handler.

use std::sync::{Arc, Mutex, MutexGuard};
pub(crate) use std::time::Duration;

pub(crate) use catga::FaultCode;
pub(crate) use catga::errors::Outcome;
pub(crate) use catga::prelude::*;
pub(crate) use catga::resilience::{Breaker, Rate, Retry};
use catga_host::Host;
use catga_testkit::VirtualHost;
use futures_util::FutureExt;
pub(crate) use futures_util::future::{join, join_all};

pub(crate) const MS: Duration = Duration::from_millis(1);
pub(crate) const SECOND: Duration = Duration::from_secs(1);
pub(crate) const MINUTE: Duration = Duration::from_secs(60);
pub(crate) const HOUR: Duration = Duration::from_secs(3600);

/// From this order on, the bank always seems to be down.
pub(crate) const POISON: u32 = 666;

#[derive(Clone, Copy, Debug, PartialEq, thiserror::Error)]
pub(crate) enum BankError {
    #[error("connection refused")]
    Down,
    #[error("card declined")]
    Declined,
}

pub(crate) fn is_outage(error: &BankError) -> bool {
    *error == BankError::Down
}

pub(crate) type Guard = Outside<BankError>;

pub(crate) struct Bank {
    host: Arc<VirtualHost>,
    state: Mutex<BankState>,
}

#[derive(Default)]
pub(crate) struct BankState {
    pub(crate) error: Option<BankError>,
    pub(crate) latency: Duration,
    /// When each call began.
    pub(crate) calls: Vec<Duration>,
    pub(crate) charged: Vec<u32>,
}

impl Bank {
    async fn charge(&self, order: u32) -> Result<(), BankError> {
        self.state().calls.push(self.host.now());
        let (error, latency) = {
            let state = self.state();
            (state.error.or((order >= POISON).then_some(BankError::Down)), state.latency)
        };
        if !latency.is_zero() {
            self.host.sleep(latency).await;
        }
        error.map_or(Ok(()), Err).inspect(|()| self.state().charged.push(order))
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, BankState> {
        self.state.lock().expect("not poisoned")
    }
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "charge")]
pub(crate) struct Charge(pub(crate) u32);

/// Charges after it has done something else.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "charge-after")]
pub(crate) enum ChargeAfter {
    Call,
    Command,
    DroppedCommand,
    Event,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "charge-in-tx")]
pub(crate) struct ChargeInTx(pub(crate) u32);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "charge-by-send")]
pub(crate) struct ChargeBySend(pub(crate) u32);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "charge-by-saga")]
pub(crate) struct ChargeBySaga {
    pub(crate) order: u32,
    pub(crate) by_command: bool,
}

/// The subscriber with `each = "cluster"` charges it so many times.
#[derive(Event, Serialize, Deserialize)]
#[event(name = "placed", stream = Order, key = order)]
pub(crate) struct Placed {
    pub(crate) order: u32,
    pub(crate) charges: u32,
}

/// The subscriber with `each = "node"` charges it.
#[derive(Event, Serialize, Deserialize)]
#[event(name = "shipped", stream = Order, key = order)]
pub(crate) struct Shipped {
    pub(crate) order: u32,
}

#[derive(Clone, Default)]
pub(crate) struct Order;

#[aggregate(name = "order")]
impl Order {
    fn placed(&mut self, _event: &Placed) {}
    fn shipped(&mut self, _event: &Shipped) {}
}

struct Shop {
    node: catga::NodeHandle,
    guard: Guard,
    bank: Arc<Bank>,
}

impl Shop {
    async fn call(&self, order: u32) -> Result<(), OutsideError<BankError>> {
        self.guard.call(|| self.bank.charge(order)).await
    }
}

#[service]
impl Shop {
    async fn charge(&self, cmd: Charge) -> Answer<()> {
        Ok(self.call(cmd.0).await?)
    }

    async fn after(&self, cmd: ChargeAfter) -> Answer<()> {
        let node = self.node.get()?;
        match cmd {
            ChargeAfter::Call => self.call(0).await?,
            ChargeAfter::Command => node.send(Charge(0)).await?,
            ChargeAfter::DroppedCommand => assert!(node.send(Charge(0)).now_or_never().is_none()),
            ChargeAfter::Event => node.publish(Placed { order: 0, charges: 0 }).await?,
        }
        Ok(self.call(1).await?)
    }

    async fn in_tx(&self, cmd: ChargeInTx, _tx: &mut Tx) -> Answer<()> {
        Ok(self.call(cmd.0).await?)
    }

    async fn by_send(&self, cmd: ChargeBySend, tx: &mut Tx) -> Answer<()> {
        tx.send(Charge(cmd.0));
        Ok(())
    }

    async fn by_saga(&self, cmd: ChargeBySaga, saga: &Saga) -> Answer<()> {
        if cmd.by_command {
            return saga.send(Charge(cmd.order)).await;
        }
        saga.run("charge", || async { Ok(self.call(cmd.order).await?) }).await
    }

    #[subscriber(name = "placed", each = "cluster", from = "now")]
    async fn placed(&self, event: &Placed) -> Result<(), String> {
        for _ in 0..event.charges {
            // The postponement does not depend on the error that the subscriber returns.
            self.call(event.order).await.map_err(|_| "cannot charge".to_owned())?;
        }
        Ok(())
    }

    #[subscriber(name = "shipped", each = "node", from = "now")]
    async fn shipped(&self, event: &Shipped) -> Result<(), OutsideError<BankError>> {
        self.call(event.order).await
    }
}

pub(crate) struct TestApp {
    pub(crate) host: Arc<VirtualHost>,
    pub(crate) bank: Arc<Bank>,
    pub(crate) node: Node,
}

/// Runs `test` with a node whose guard `configure` has set up.
pub(crate) fn with(configure: fn(Guard) -> Guard, test: impl AsyncFnOnce(&TestApp)) {
    with_limits(catga::Limits::default(), configure, test);
}

pub(crate) fn with_limits(
    limits: catga::Limits,
    configure: fn(Guard) -> Guard,
    test: impl AsyncFnOnce(&TestApp),
) {
    catga_testkit::run(7, async |host| {
        let bank = Arc::new(Bank { host: host.clone(), state: Mutex::default() });
        let client = bank.clone();
        let node = Catga::builder().host(host.clone()).limits(limits).service(move |n| Shop {
            node: n.node_handle(),
            guard: configure(n.outside("bank")),
            bank: client,
        });
        let app = TestApp { host, bank, node: node.start().await.expect("a valid node") };
        test(&app).await;
        assert!(app.node.shutdown().await, "no call delays the shutdown");
    });
}

impl TestApp {
    pub(crate) async fn charge(&self) -> Result<(), Fault> {
        self.node.send(Charge(0)).await.map_err(Failure::into_fault)
    }

    /// Charges, and returns the fault with the time that it took.
    pub(crate) async fn fault(&self) -> (Fault, Duration) {
        let began = self.host.now();
        (self.charge().await.expect_err("the call fails"), self.host.now() - began)
    }

    /// Makes `count` calls that the bank refuses.
    pub(crate) async fn fail(&self, count: usize) {
        self.set_error(Some(BankError::Down));
        for _ in 0..count {
            assert_eq!(self.fault().await.0.code(), FaultCode::Internal);
        }
    }

    pub(crate) fn set_error(&self, error: Option<BankError>) {
        self.bank.state().error = error;
    }

    pub(crate) fn calls(&self) -> usize {
        self.bank.state().calls.len()
    }

    /// The times between the calls.
    pub(crate) fn gaps(&self) -> Vec<Duration> {
        self.bank.state().calls.windows(2).map(|pair| pair[1] - pair[0]).collect()
    }

    #[track_caller]
    pub(crate) fn assert_metric(&self, line: &str) {
        let metrics = self.node.metrics_text();
        assert!(metrics.lines().any(|it| it == line), "no `{line}` in {metrics}");
    }
}
