//! Four shards of which one is sick, and a step whose node dies. All run on simulated machines and in virtual time.
//!
//! The tests of calls include this file, and assert its figures.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use catga::applications::{Export, Import, MemoryCalls, Shards};
use catga::host::Host;
use catga::prelude::*;
use catga::{Builder, Cluster, Limits};
use futures_util::future::{join, try_join_all};
use parking_lot::Mutex;

use super::virtual_host::disk::SimDisk;
use super::virtual_host::network::SimNetwork;
use super::virtual_host::{VirtualHost, run};

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_mins(1);

/// The shard that hangs or is down. Shard 0 makes all sends and runs all sagas.
pub(crate) const SICK: usize = 3;

/// How a parcel gets to the shard of its address.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Way {
    Send,
    /// With a limit of concurrency for each address.
    LimitedSend,
    /// With one limit of concurrency for all addresses.
    OneAtATime,
    /// Named `expiring`, and useless after a minute.
    ExpiringSend,
    Step,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "post.queue")]
struct Queue {
    way: Way,
    parcels: Vec<Deliver>,
}

#[derive(Clone, Command, Serialize, Deserialize)]
#[command(name = "post.deliver")]
pub(crate) struct Deliver {
    pub(crate) to: u64,
    /// When it was queued, on the clock of the host.
    pub(crate) sent: Duration,
}

/// A saga with the step `parcel`.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "post.ship")]
pub(crate) struct Ship {
    pub(crate) parcel: Deliver,
    pub(crate) within: Option<Duration>,
}

contract! { PostApi: Deliver }

#[derive(Default)]
struct Log {
    /// The handlers of the sick shard hang until this time.
    hangs_until: Duration,
    /// How many handlers have begun to hang.
    hung: usize,
    /// For each handler that did not hang, the time since its parcel was queued.
    delays: Vec<Duration>,
}

struct Post {
    host: Arc<VirtualHost>,
    is_sick: bool,
    log: Arc<Mutex<Log>>,
}

#[service]
impl Post {
    async fn queue(&self, Queue { way, parcels }: Queue, tx: &mut Tx) -> Answer<()> {
        for parcel in parcels {
            let address = parcel.to.to_string();
            match way {
                Way::Send => _ = tx.send(parcel),
                Way::LimitedSend => _ = tx.send(parcel).concurrency(&address, 1),
                Way::OneAtATime => _ = tx.send(parcel).concurrency("all", 1),
                Way::ExpiringSend => {
                    tx.send(parcel)
                        .named("expiring")
                        .expires_after(MINUTE)
                        .keep_status(60 * MINUTE);
                }
                Way::Step => _ = tx.send(Ship { parcel, within: None }),
            }
        }
        Ok(())
    }

    async fn ship(&self, Ship { parcel, within }: Ship, saga: &Saga) -> Answer<()> {
        let step = saga.send(parcel.clone()).compensate(parcel);
        match within {
            Some(within) => step.within(within).await,
            None => step.await,
        }
    }

    async fn deliver(&self, parcel: Deliver, _tx: &mut Tx) -> Answer<()> {
        let now = self.host.now();
        let hang = self.log.lock().hangs_until.saturating_sub(now);
        if self.is_sick && !hang.is_zero() {
            self.log.lock().hung += 1;
            self.host.sleep(hang).await;
        } else {
            self.log.lock().delays.push(now.saturating_sub(parcel.sent));
        }
        Ok(())
    }
}

/// Four shards of one node each.
pub(crate) struct PostOffice {
    host: Arc<VirtualHost>,
    shards: Shards,
    calls: MemoryCalls,
    log: Arc<Mutex<Log>>,
    nodes: Vec<Node>,
}

impl PostOffice {
    /// `limits` are those of the first shard.
    pub(crate) async fn start(host: &Arc<VirtualHost>, limits: Limits) -> Result<Self> {
        let shards = Shards::hashed("post", 4)
            .key(|parcel: &Deliver| parcel.to)
            .sends::<Deliver>()
            .local::<Queue>()
            .local::<Ship>();
        let calls = MemoryCalls::new();
        let mut office =
            Self { host: host.clone(), shards, calls, log: Arc::default(), nodes: Vec::new() };
        office.nodes.push(office.start_shard(0, limits).await?);
        for number in 1..4 {
            office.nodes.push(office.start_shard(number, Limits::default()).await?);
        }
        host.sleep(10 * SECOND).await;
        Ok(office)
    }

    async fn start_shard(&self, number: usize, limits: Limits) -> Result<Node> {
        let name = &self.shards.applications()[number];
        let post = Post { host: self.host.clone(), is_sick: number == SICK, log: self.log.clone() };
        let import =
            Import::sharded(self.shards.clone(), |_| self.calls.of(name)).contract::<PostApi>();
        let export = Export::new()
            .contract::<PostApi>()
            .trusted_shards(&self.shards)
            .over(self.calls.of(name));
        let builder = Catga::builder().host(self.host.clone()).limits(limits).service(|_| post);
        let builder = builder.shard(number, import).export(export);
        Ok(Box::pin(builder.data_dir(&*format!("/{name}")).start()).await?)
    }

    pub(crate) fn first(&self) -> &Node {
        &self.nodes[0]
    }

    pub(crate) fn shard_of(&self, address: u64) -> usize {
        self.shards.number_of(&address).unwrap_or_default()
    }

    pub(crate) fn sick_addresses(&self, count: usize) -> Vec<u64> {
        (0..u64::MAX).filter(|address| self.shard_of(*address) == SICK).take(count).collect()
    }

    pub(crate) fn hang_sick_for(&self, time: Duration) {
        self.log.lock().hangs_until = self.host.now() + time;
    }

    pub(crate) async fn stop_sick(&self) {
        self.nodes[SICK].shutdown().await;
    }

    pub(crate) async fn start_sick(&mut self) -> Result<()> {
        self.nodes.truncate(SICK);
        self.nodes.push(self.start_shard(SICK, Limits::default()).await?);
        Ok(())
    }

    /// Sends a parcel to each of the `addresses`, in one transaction.
    pub(crate) async fn queue(&self, way: Way, addresses: Vec<u64>) -> Result<()> {
        let sent = self.host.now();
        let parcels = addresses.into_iter().map(|to| Deliver { to, sent }).collect();
        Ok(self.first().send(Queue { way, parcels }).await?)
    }

    pub(crate) fn delays(&self) -> Vec<Duration> {
        self.log.lock().delays.clone()
    }

    pub(crate) fn hung(&self) -> usize {
        self.log.lock().hung
    }

    /// The effects in the journal of the first shard.
    pub(crate) fn effects(&self) -> u64 {
        self.first().position().offset.0
    }

    /// The open sends and sagas of the first shard, up to 100 of each.
    pub(crate) async fn open_jobs(&self) -> Result<usize> {
        let sends = self.first().sends().list("", 100).await?.items.len();
        Ok(sends + self.first().sagas().list(None, "", 100).await?.items.len())
    }
}

/// The 99th percentile of the delay of sends to healthy shards. For 100 s the handlers of one shard hang, and it gets 7
/// sends a second. The other shards get `healthy` sends a second.
pub(crate) async fn delay_beside_hanging_shard(
    host: &Arc<VirtualHost>,
    healthy: usize,
) -> Result<Duration> {
    let office = PostOffice::start(host, Limits::default()).await?;
    let others = (0..u64::MAX).filter(|address| office.shard_of(*address) != SICK).take(healthy);
    let addresses: Vec<_> = office.sick_addresses(7).into_iter().chain(others).collect();
    office.hang_sick_for(10 * MINUTE);
    for _ in 0..100 {
        office.queue(Way::Send, addresses.clone()).await?;
        host.sleep(SECOND).await;
    }
    let until = host.now() + MINUTE;
    while office.delays().len() < 100 * healthy && host.now() < until {
        host.sleep(SECOND).await;
    }

    let mut delays = office.delays();
    ensure!(office.hung() >= 700, "only {} handlers have hung", office.hung());
    ensure!(delays.len() == 100 * healthy, "{} sends have reached a healthy shard", delays.len());
    delays.sort();
    Ok(delays[delays.len() * 99 / 100])
}

/// The effects of the sending shard in the three minutes in which the shard of its sends is down. Each second, one
/// effect makes `per_second` sends.
pub(crate) async fn effects_while_down(host: &Arc<VirtualHost>, per_second: u64) -> Result<u64> {
    let mut office = PostOffice::start(host, Limits::default()).await?;
    let addresses = office.sick_addresses(per_second as usize);
    office.stop_sick().await;
    let before = office.effects();
    for _ in 0..180 {
        office.queue(Way::Send, addresses.clone()).await?;
        host.sleep(SECOND).await;
    }
    let effects = office.effects() - before;

    office.start_sick().await?;
    host.sleep(MINUTE).await;
    let delivered = office.delays().len() as u64;
    ensure!(delivered == 180 * per_second, "{delivered} sends have run after the return");
    ensure!(office.open_jobs().await? == 0, "sends are open after the return");
    Ok(effects)
}

/// Takes no `Tx`, and needs a second.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "printer.print")]
struct Print;

/// A saga with the step [`Print`].
#[derive(Command, Serialize, Deserialize)]
#[command(name = "office.publish")]
struct Publish;

contract! { PrinterApi: Print }

struct Printer {
    number: usize,
    /// The number of the node that has last begun to print.
    at_work: Arc<Mutex<Option<usize>>>,
}

#[service]
impl Printer {
    async fn print(&self, _: Print) -> Answer<()> {
        *self.at_work.lock() = Some(self.number);
        tokio::time::sleep(SECOND).await;
        Ok(())
    }
}

struct Publisher;

#[service]
impl Publisher {
    async fn publish(&self, _: Publish, saga: &Saga) -> Answer<()> {
        saga.send(Print).await
    }
}

/// The longest time of a saga whose step loses the power of its node, in a cluster of three. If `is_remote`, the saga
/// runs in another application. The six runs differ in their leaders, and in the node that gets the step.
pub(crate) fn slowest_step_after_death(is_remote: bool) -> Result<Duration> {
    let mut slowest = Duration::ZERO;
    for seed in 1..=6 {
        slowest = slowest.max(run(seed, async |host| step_after_death(&host, is_remote).await)?);
    }
    Ok(slowest)
}

async fn step_after_death(host: &Arc<VirtualHost>, is_remote: bool) -> Result<Duration> {
    let network = SimNetwork::new(host.seed(), host.trace());
    let calls = MemoryCalls::new();
    let at_work = Arc::<Mutex<Option<usize>>>::default();
    let names = ["node1", "node2", "node3"];
    let mut machines = Vec::new();
    let mut starts = Vec::new();
    for (number, name) in names.into_iter().enumerate() {
        let seed = host.seed() * 100 + number as u64;
        let machine = VirtualHost::in_network(seed, SimDisk::new(seed), &network, name);
        let printer = Printer { number, at_work: at_work.clone() };
        let builder: Builder = Catga::builder().host(machine.clone()).service(|_| printer);
        let builder = if is_remote {
            builder.export(
                Export::new().contract::<PrinterApi>().caller("office").over(calls.of("printer")),
            )
        } else {
            builder.service(|_| Publisher)
        };
        let members = names.map(|name| format!("http://{name}:5001"));
        let cluster = Cluster::new("printer", members).name(name).data_dir("/data").trust_network();
        starts.push(Box::pin(builder.cluster(cluster).start()));
        machines.push(machine);
    }
    let nodes = try_join_all(starts).await?;
    host.sleep(2 * SECOND).await;

    let caller = if is_remote {
        let import = Import::new("printer", calls.of("office")).contract::<PrinterApi>();
        let office = Catga::builder().host(host.clone()).service(|_| Publisher).import(import);
        Box::pin(office.start()).await?
    } else {
        // The leader runs the step, so a follower waits for the answer.
        let follower = nodes.iter().position(|node| !node.cluster().status().is_leader);
        nodes[follower.unwrap_or_default()].clone()
    };
    host.sleep(2 * SECOND).await;

    let began = host.now();
    let cut_power = async {
        while at_work.lock().is_none() {
            host.sleep(SECOND / 100).await;
        }
        let number = at_work.lock().unwrap_or_default();
        machines[number].power_cut().await;
    };
    let (answer, ()) =
        join(caller.send(Publish).deadline(10 * MINUTE).into_future(), cut_power).await;
    answer?;
    Ok(host.now() - began)
}
