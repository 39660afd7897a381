//! The tasks that contend for leases, the singletons, and the printer, which records a page only under a lease.

use std::sync::Arc;
use std::time::Duration;

use catga::prelude::*;
use catga::{Builder, FaultCode, Lease};
use catga_host::{Host, timeout};
use fastrand::Rng;

use super::coverage::Case;
use super::world::World;

/// The leases for which tasks contend.
pub(crate) const NAMES: [&str; 3] = ["laser", "inkjet", "plotter"];

pub(crate) const SINGLETONS: [&str; 2] = ["poller", "sweeper"];

/// The error with which a singleton sometimes ends.
pub(crate) const JAM: &str = "the paper has jammed";

const DEADLINE: Duration = Duration::from_secs(1);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "page.print")]
struct Print {
    lease: String,
    token: u64,
    /// How long the handler takes after it has required the lease.
    takes: Duration,
}

#[derive(Clone, Debug, Event, Serialize, Deserialize)]
#[event(name = "page.printed", stream = Tray, key = lease)]
pub(crate) struct Printed {
    pub(crate) lease: String,
    pub(crate) token: u64,
}

#[derive(Clone, Default)]
pub(crate) struct Tray;

#[aggregate(name = "tray")]
impl Tray {
    fn printed(&mut self, _event: &Printed) {}
}

pub(super) struct Printer(pub(super) Arc<World>);

#[service]
impl Printer {
    async fn print(&self, cmd: Print, tx: &mut Tx) -> Answer<()> {
        let Print { lease, token, takes } = cmd;
        tx.require_lease(&lease, token).await?;
        self.0.host.sleep(takes).await;
        tx.append(Printed { lease, token });
        Ok(())
    }
}

/// How a task asks for its lease.
#[derive(Clone, Copy, Debug)]
enum Asking {
    Waits,
    Tries,
    /// It drops the future after this time.
    GivesUp(Duration),
}

/// A task that gets a lease, prints under it and lets it go.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Contender {
    name: &'static str,
    asking: Asking,
    holds: Duration,
    /// False if it only drops the lease.
    releases: bool,
    /// How long the handler takes for the last page, which may outlast the lease.
    last_page: Duration,
}

impl Contender {
    pub(crate) fn draw(lease_time: Duration, rng: &mut Rng) -> Self {
        let asking = match rng.u8(0..4) {
            0 => Asking::Tries,
            1 => Asking::GivesUp(Duration::from_millis(1 << rng.u32(0..9))),
            _ => Asking::Waits,
        };
        let longest = if rng.u8(0..4) == 0 { 2 * lease_time } else { Duration::from_millis(50) };
        Self {
            name: NAMES[rng.usize(..NAMES.len())],
            asking,
            holds: longest.mul_f64(rng.f64()),
            releases: rng.bool(),
            last_page: Duration::from_millis(rng.u64(0..40)),
        }
    }

    /// A task that waits for `name`, and keeps it for the time that it `holds`.
    pub(crate) fn patient(name: &'static str, holds: Duration) -> Self {
        Self { name, asking: Asking::Waits, holds, releases: false, last_page: Duration::ZERO }
    }

    /// The task counts as a waiter from this call on.
    pub(crate) fn run(self, node: Node, world: Arc<World>) -> impl Future<Output = ()> + Send {
        let claim = world.holdings.claim(node.name().as_str(), self.name);
        async move {
            let Some(lease) = self.acquire(&node, &world).await else { return };
            claim.granted(&lease);
            let token = lease.token();
            print(&node, &world, &lease, Duration::ZERO).await;
            let is_lost = timeout(&*world.host, self.holds, lease.lost()).await.is_ok();
            world.count(Case::LostLease, usize::from(is_lost));
            let last = Print { lease: self.name.to_owned(), token, takes: self.last_page };
            let end = async {
                world.host.sleep(world.bank.draw_time(0..20)).await;
                let is_back = is_lost && lease.is_held();
                let what = || format!("{lease:?} was lost, and is held again");
                world.holdings.check(if is_back { Err(what()) } else { Ok(()) });
                if self.releases {
                    lease.release().await;
                }
                drop(claim);
            };
            futures_util::future::join(send(&node, &world, last), end).await;
        }
    }

    async fn acquire(self, node: &Node, world: &World) -> Option<Lease> {
        let request = node.lease(self.name);
        let acquired = match self.asking {
            Asking::Waits => request.acquire().await,
            Asking::Tries => {
                let tried = request.try_acquire().await.ok()?;
                world.count(Case::RefusedLease, usize::from(tried.is_none()));
                return tried;
            }
            Asking::GivesUp(after) => {
                let acquired = timeout(&*world.host, after, request.acquire()).await;
                world.count(Case::DroppedWait, usize::from(acquired.is_err()));
                acquired.ok()?
            }
        };
        if let Some(fault) =
            acquired.as_ref().err().filter(|it| it.code() != FaultCode::ShuttingDown)
        {
            world.holdings.check(Err(format!("{self:?} of {} fails with {fault}", node.name())));
        }
        acquired.ok()
    }
}

/// Adds the singletons, which print until they are dropped.
pub(super) fn add_singletons(builder: Builder, world: &Arc<World>) -> Builder {
    SINGLETONS.into_iter().fold(builder, |builder, name| {
        let world = Arc::clone(world);
        builder.singleton(name, move |node, lease| {
            let world = Arc::clone(&world);
            async move {
                let claim = world.holdings.claim(node.name().as_str(), name);
                claim.granted(&lease);
                world.count(Case::StartedSingleton, 1);
                while !world.rejects(world.host.random()) {
                    print(&node, &world, &lease, world.bank.draw_time(0..40)).await;
                    world.host.sleep(world.bank.draw_time(200..800)).await;
                }
                Err(JAM.into())
            }
        })
    })
}

/// Prints a page, which may be refused only if the lease is lost.
async fn print(node: &Node, world: &World, lease: &Lease, takes: Duration) {
    let page = Print { lease: lease.name().to_owned(), token: lease.token(), takes };
    let is_wrong = send(node, world, page).await && lease.is_held();
    let what = || format!("a page is refused under {lease:?}, which {} holds", node.name());
    world.holdings.check(if is_wrong { Err(what()) } else { Ok(()) });
}

/// Returns true if the page is refused for its token.
async fn send(node: &Node, world: &World, page: Print) -> bool {
    let answer = node.send(page).deadline(DEADLINE).await.map_err(Failure::into_fault);
    world.count(Case::FencedPage, usize::from(answer.is_ok()));
    let is_refused = answer.is_err_and(|fault| fault.code() == FaultCode::LeaseLost);
    world.count(Case::StalePage, usize::from(is_refused));
    is_refused
}
