//! One machine of an application, and the program that it starts.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use catga::applications::{Export, Import};
use catga::prelude::*;
use catga::{Builder, Cluster, DataDir, Limits};
use catga_host::{BoxFuture, Host};
use catga_testkit::VirtualHost;
use catga_testkit::disk::SimDisk;
use catga_testkit::network::SimNetwork;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::callees::{Inventory, Payments};
use super::contracts::{Filed, FormerPaymentsApi, InventoryApi, Moved, Paid, PaymentsApi};
use super::coverage::Case;
use super::orders::Orders;
use super::shards;
use super::wire::Plug;
use super::world::World;

pub(super) const RESTORED: &str = "/restored";

pub(super) const SYNC_TIME: Duration = Duration::from_millis(4);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Application {
    Orders,
    Payments,
    Inventory,
    Shard(usize),
    /// Calls the shards.
    Teller,
    /// Does so with a list that lacks the last shard.
    StaleTeller,
    /// Copies the events of all shards.
    Report,
}

impl Application {
    pub(super) const ALL: [Self; 3] = [Self::Orders, Self::Payments, Self::Inventory];
    pub(super) const CALLEES: [Self; 2] = [Self::Payments, Self::Inventory];

    pub(super) fn name(self) -> String {
        let name = match self {
            Self::Orders => "orders",
            Self::Payments => "payments",
            Self::Inventory => "inventory",
            Self::Shard(number) => return format!("{}-{number}", shards::NAME),
            Self::Teller => "teller",
            Self::StaleTeller => "stale-teller",
            Self::Report => "report",
        };
        name.to_owned()
    }
}

pub(super) struct Machine {
    pub(super) application: Application,
    pub(super) name: String,
    pub(super) host: Arc<VirtualHost>,
    pub(super) data_dir: Mutex<&'static str>,
    /// True if the next start of `orders` has its first release.
    is_first_release: AtomicBool,
    process: Arc<Mutex<Process>>,
}

type Started = BoxFuture<'static, Result<Node, catga::errors::StartError>>;

#[derive(Default)]
enum Process {
    #[default]
    Ended,
    Starting,
    Serving(Node),
}

impl Machine {
    pub(super) fn new(
        application: Application,
        number: u8,
        seed: u64,
        network: &SimNetwork,
    ) -> Self {
        let name = format!("{}-node{number}", application.name());
        let host = VirtualHost::in_network(seed, SimDisk::new(seed), network, &name);
        let machine = Self {
            application,
            name,
            host,
            data_dir: Mutex::new("/data"),
            is_first_release: AtomicBool::new(seed.is_multiple_of(2)),
            process: Arc::default(),
        };
        machine.set_sync_time(SYNC_TIME);
        machine
    }

    pub(super) fn set_sync_time(&self, longest: Duration) {
        self.host.disk().set_sync_time(longest * 3 / 4..=longest);
    }

    /// Starts the process in the background, unless it runs.
    pub(super) fn start(&self, world: &Arc<World>) {
        self.start_with(|| self.started(world));
    }

    fn started(&self, world: &Arc<World>) -> Started {
        let data =
            DataDir::new(*self.data_dir.lock()).segment_bytes(32 << 10).checkpoint_bytes(32 << 10);
        match world.clusters.contains(&self.application) {
            true => {
                let members =
                    world.all(self.application).map(|it| format!("http://{}:5001", it.name));
                let cluster = Cluster::new(self.application.name(), members)
                    .name(self.name.clone())
                    .data_dir(data)
                    .trust_network()
                    .election_timeout(Duration::from_millis(900))
                    .heartbeat_interval(Duration::from_millis(300));
                Box::pin(self.program(world).backend(cluster).start())
            }
            false => Box::pin(self.program(world).backend(data).start()),
        }
    }

    /// As [`start`](Self::start), with another program.
    pub(super) fn start_with(&self, start: impl FnOnce() -> Started) {
        if !matches!(*self.process.lock(), Process::Ended) {
            return;
        }
        *self.process.lock() = Process::Starting;
        let (started, process, trace) = (start(), self.process.clone(), self.host.trace());
        let start = async move {
            let started =
                started.await.inspect_err(|error| trace.note(format_args!("no start: {error}")));
            *process.lock() = started.map_or(Process::Ended, Process::Serving);
        };
        drop(self.host.spawn("start", Box::pin(start)));
    }

    fn program(&self, world: &Arc<World>) -> Builder {
        let mut limits = Limits::default();
        (limits.retry_period, limits.forget_interval) =
            (Duration::from_secs(4), Duration::from_secs(2));
        let builder =
            Catga::builder().name(self.name.clone()).host(self.host.clone()).limits(limits);
        let (plug, own) = (Plug(world.wire.clone(), self.application), world.clone());
        let name = self.name.clone();
        let export = Export::new().trusted_caller("orders").over(plug.clone());
        match self.application {
            Application::Payments => builder
                .service(|_| Payments(own))
                .export(export.contract::<PaymentsApi>().events::<(Paid, Filed)>()),
            Application::Inventory => builder
                .service(|_| Inventory(own, name))
                .export(export.contract::<InventoryApi>().events::<(Moved,)>()),
            Application::Orders => {
                let inventory = Import::new("inventory", plug.clone()).contract::<InventoryApi>();
                let payments = Import::new("payments", plug).contract::<FormerPaymentsApi>();
                // Each start upgrades or downgrades the node.
                let payments = match self.is_first_release.fetch_not(Ordering::Relaxed) {
                    true => payments.events::<(Paid,)>(),
                    false => {
                        world.count(Case::SecondRelease, 1);
                        payments.events::<(Paid,)>().events_from_now::<(Filed,)>()
                    }
                };
                builder
                    .service(|_| Orders(own))
                    .import(payments)
                    .import(inventory.events::<(Moved,)>().from_now())
            }
            _ => shards::program(builder, plug, world.callees().len()),
        }
    }

    /// Crashes the process, or with `power` cuts the power of the machine.
    pub(super) async fn end(&self, power: bool) {
        // First, so that no request begins in the process while it ends.
        let former = std::mem::take(&mut *self.process.lock());
        match power {
            true => self.host.power_cut().await,
            false => self.host.crash().await,
        }
        drop(former);
    }

    pub(super) fn node(&self) -> Option<Node> {
        match &*self.process.lock() {
            Process::Serving(node) => Some(node.clone()),
            Process::Ended | Process::Starting => None,
        }
    }

    /// Runs `ask` in the process. Returns `None` if the node does not serve, or ends meanwhile.
    pub(super) async fn call<T, F>(&self, ask: impl FnOnce(Node) -> F) -> Option<T>
    where
        T: Send + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        let (asked, (done, answered)) = (ask(self.node()?), oneshot::channel());
        let call = async move { drop(done.send(asked.await)) };
        drop(self.host.spawn("request", Box::pin(call)));
        answered.await.ok()
    }
}
