//! A service whose saga each test writes itself, and a node that can lose power.

#![expect(missing_docs, missing_debug_implementations, reason = "only tests use this sample")]

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Arc, Mutex};
pub use std::time::Duration;

pub use catga::FaultCode;
use catga::admin::SagaHandle;
pub use catga::prelude::*;
pub use catga::status::SagaState;
use catga::status::SagaStatus;
use catga::{Builder, Limits};
use catga_host::{BoxFuture, Host, Open};
use catga_testkit::VirtualHost;
pub use catga_testkit::run;
pub use futures_util::future::{Either, join, join_all, select};

use crate::{SharedBackend, TestCluster};

pub const SECOND: Duration = Duration::from_secs(1);
pub const MINUTE: Duration = Duration::from_secs(60);
pub const HOUR: Duration = Duration::from_secs(3600);

#[derive(Clone, Debug, PartialEq, DomainError, Serialize, Deserialize, thiserror::Error)]
pub enum Refused {
    #[error("refused")]
    #[rejection(code = "refused")]
    Always,
}

pub type Reply = Answer<String, Refused>;
pub const REFUSED: Reply = Err(Failure::Domain(Refused::Always));

/// The saga.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "flow", reply = String, error = Refused)]
pub struct Flow {
    pub number: u64,
}

/// Records a text with a `Tx`.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "note", reply = String, error = Refused)]
pub struct Note {
    text: String,
}

/// Calls the partner without a `Tx`.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "tell", reply = String, error = Refused)]
pub struct Tell {
    text: String,
}

/// Runs the closure of [`TestApp::transact`].
#[derive(Command, Serialize, Deserialize)]
#[command(name = "transact", reply = String, error = Refused)]
pub struct Transact {}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "noted", stream = Book, key = book)]
pub struct Noted {
    pub book: String,
    pub text: String,
}

#[derive(Clone, Default)]
pub struct Book(usize);

#[aggregate(name = "book")]
impl Book {
    fn noted(&mut self, _event: &Noted) {
        self.0 += 1;
    }
}

pub fn note(text: &str) -> Note {
    Note { text: text.into() }
}

pub fn tell(text: &str) -> Tell {
    Tell { text: text.into() }
}

pub fn noted(book: &str, text: &str) -> Noted {
    Noted { book: book.into(), text: text.into() }
}

type Transaction = Box<dyn Fn(&mut Tx) -> Reply + Send>;

/// An external system. A text that begins with `no` is rejected, and one that begins with `slow` takes 5 s.
pub struct Partner {
    pub host: Arc<VirtualHost>,
    calls: Mutex<Vec<String>>,
    failing: Mutex<BTreeSet<String>>,
    transaction: Mutex<Transaction>,
}

impl Partner {
    pub fn new(host: &Arc<VirtualHost>) -> Arc<Self> {
        let transaction = Mutex::new(Box::new(|_: &mut Tx| REFUSED) as Transaction);
        Arc::new(Self {
            host: host.clone(),
            calls: Mutex::default(),
            failing: Mutex::default(),
            transaction,
        })
    }

    pub async fn call(&self, text: &str) -> Reply {
        self.calls.lock().expect("not poisoned").push(text.into());
        self.answer(text).await
    }

    async fn answer(&self, text: &str) -> Reply {
        if text.starts_with("slow") {
            self.host.sleep(5 * SECOND).await;
        }
        if self.failing.lock().expect("not poisoned").contains(text) {
            return Err(Fault::internal("the partner is down").into());
        }
        if text.starts_with("no") { REFUSED } else { Ok(text.into()) }
    }

    pub fn fail_only(&self, texts: &[&str]) {
        *self.failing.lock().expect("not poisoned") =
            texts.iter().map(|text| (*text).into()).collect();
    }

    pub fn calls(&self) -> Vec<String> {
        self.calls.lock().expect("not poisoned").clone()
    }

    pub fn set_transaction(&self, stage: impl Fn(&mut Tx) -> Reply + Send + 'static) {
        *self.transaction.lock().expect("not poisoned") = Box::new(stage);
    }
}

pub type Function = for<'a> fn(&'a Saga, &'a Partner, u64) -> BoxFuture<'a, Reply>;

/// A [`Function`] with this body.
#[macro_export]
macro_rules! function {
    (|$saga:pat_param, $partner:pat_param, $number:pat_param| $body:expr) => {{
        let function: Function = |$saga, $partner, $number| Box::pin(async move { $body });
        function
    }};
}
pub use function;

pub struct Office {
    pub partner: Arc<Partner>,
    pub function: Function,
}

#[service]
impl Office {
    async fn flow(&self, cmd: Flow, saga: &Saga) -> Reply {
        (self.function)(saga, &self.partner, cmd.number).await
    }

    async fn note(&self, cmd: Note, tx: &mut Tx) -> Reply {
        let book = tx.open::<Book>("notes").await?;
        let text = self.partner.answer(&cmd.text).await?;
        Ok(book.emit(noted("notes", &text))?.into_state().0.to_string())
    }

    async fn tell(&self, cmd: Tell) -> Reply {
        self.partner.call(&cmd.text).await
    }

    async fn transact(&self, _cmd: Transact, tx: &mut Tx) -> Reply {
        (self.partner.transaction.lock().expect("not poisoned"))(tx)
    }
}

/// One node with the service [`Office`], which a test restarts with other releases.
pub struct TestApp {
    pub host: Arc<VirtualHost>,
    pub partner: Arc<Partner>,
    pub function: Function,
    pub configure: fn(Builder) -> Builder,
    /// A directory on the simulated disk. By default the node has a log without timers, so that days pass quickly.
    pub dir: Option<&'static str>,
    pub cluster: TestCluster,
    node: Option<Node>,
}

impl TestApp {
    pub async fn start(host: &Arc<VirtualHost>, function: Function) -> Self {
        Self::start_with(host, function, |builder| builder).await
    }

    pub async fn start_with(
        host: &Arc<VirtualHost>,
        function: Function,
        configure: fn(Builder) -> Builder,
    ) -> Self {
        host.set_build_id(1);
        let mut app = Self {
            host: host.clone(),
            partner: Partner::new(host),
            function,
            configure,
            dir: None,
            cluster: TestCluster::in_memory(host),
            node: None,
        };
        app.restart().await;
        app
    }

    /// Without [`configure`](Self::configure), failing steps and sends give up after ten minutes.
    pub fn builder(&self) -> Builder {
        let (partner, function, mut limits) =
            (self.partner.clone(), self.function, Limits::default());
        limits.retry_period = 10 * MINUTE;
        let builder = Catga::builder().host(self.host.clone()).limits(limits);
        (self.configure)(builder.service(move |_| Office { partner, function }))
    }

    pub fn backend(&self) -> SharedBackend {
        self.cluster.backend(0).without_peers()
    }

    pub fn node(&self) -> &Node {
        self.node.as_ref().expect("the node runs")
    }

    pub async fn power_cut(&mut self) {
        if self.node.is_some() {
            self.host.power_cut().await;
            self.cluster.kill(0).await;
            self.node = None;
        }
    }

    pub async fn restart(&mut self) {
        self.power_cut().await;
        let started = match self.dir {
            Some(dir) => self.builder().data_dir(dir).start().await,
            None => self.builder().backend(self.backend()).start().await,
        };
        self.node = Some(started.expect("the node starts"));
    }

    /// Restarts on the newest backup in `/backups`.
    pub async fn restore(&mut self) {
        let name = self.node().name().to_string();
        self.power_cut().await;
        let host: Arc<dyn Host> = self.host.clone();
        let which = catga::tools::Which::Latest;
        let restored = catga::tools::restore_on(&host, "/backups", which, "/restored", name);
        restored.await.expect("restored");
        self.dir = Some("/restored");
        self.restart().await;
    }

    /// Restarts with another build.
    pub async fn release(&mut self, function: Function) {
        self.host.set_build_id(self.host.build_id().unwrap_or_default() + 1);
        self.function = function;
        self.restart().await;
    }

    pub async fn pass(&self, time: Duration) {
        self.host.sleep(time).await;
    }

    /// Begins or joins the saga `k`, and waits for its answer.
    pub async fn answer(&self) -> Reply {
        self.node().send(Flow { number: 0 }).key("k").deadline(3 * HOUR).await
    }

    /// Begins the saga `k`, which must not answer within a second.
    pub async fn begin(&self) {
        let answer = self.node().send(Flow { number: 0 }).key("k").deadline(SECOND).await;
        assert_eq!(code(&answer), Some(FaultCode::SagaRunning), "{answer:?}");
    }

    pub fn saga(&self) -> SagaHandle<'_> {
        self.node().saga::<Flow>("k")
    }

    /// Waits until the saga `k` is in `state`.
    pub async fn reach(&self, state: SagaState) -> SagaStatus {
        let until = self.host.now() + HOUR;
        loop {
            let status = self.saga().status().await.expect("the saga exists");
            if status.summary.state == state {
                return status;
            }
            assert!(self.host.now() < until, "not {state:?}: {status:#?}");
            self.pass(2 * SECOND).await;
        }
    }

    /// Waits until the saga `k` is in `state`, and checks the reason.
    pub async fn assert_blocked(&self, state: SagaState, why: &str) {
        let reason = self.reach(state).await.summary.reason.unwrap_or_default();
        assert!(reason.contains(why), "{reason}");
    }

    pub async fn assert_warns(&self, of: &str) {
        self.pass(2 * SECOND).await;
        let warnings = self.node().health().degraded;
        assert!(warnings.iter().any(|warning| warning.contains(of)), "{warnings:?}");
    }

    pub fn finds(&self, code: &str) -> bool {
        self.node().health().findings.iter().any(|finding| finding.code == code)
    }

    pub async fn transact(&self, stage: impl Fn(&mut Tx) + Send + 'static) -> Reply {
        self.partner.set_transaction(move |tx| {
            stage(tx);
            Ok(String::new())
        });
        self.node().send(Transact {}).await
    }

    pub async fn publish(&self, book: &str, text: &str) {
        self.node().publish(noted(book, text)).await.expect("published");
    }

    pub async fn notes(&self) -> Vec<String> {
        notes(self.node()).await
    }
}

/// Writes a file durably on the simulated disk, in place of any former one.
pub async fn replace(app: &TestApp, path: &Path, content: &[u8]) {
    let files = app.host.files();
    let dir = path.parent().expect("a directory");
    app.pass(SECOND).await;
    files.create_dir(dir).await.expect("created");
    let _ = files.remove(path);
    let file = files.open(path, Open::Create).expect("created");
    file.write_at(content, 0).expect("written");
    file.sync().await.expect("synced");
    files.sync_dir(dir).await.expect("synced");
}

pub async fn notes(node: &Node) -> Vec<String> {
    let page = node.events().stream::<Book>("notes").page(1000).await.expect("readable");
    page.events.iter().map(|event| event.decode::<Noted>().expect("a note").text).collect()
}

pub fn code(answer: &Reply) -> Option<FaultCode> {
    answer.as_ref().err()?.fault().map(Fault::code)
}

pub fn ok(text: &str) -> Reply {
    Ok(text.into())
}

/// Makes the idle time of a Raft cluster cheaper: it has 2 heartbeats a second instead of 10.
pub fn with_rare_heartbeats(config: catga::Cluster) -> catga::Cluster {
    config.election_timeout(SECOND).heartbeat_interval(SECOND / 2).keepalive_timeout(3 * SECOND)
}
