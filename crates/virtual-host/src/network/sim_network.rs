use std::fmt;
use std::future::poll_fn;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

use super::connection::Side;
use super::counts::Counts;
use super::machine::MachineId;
use super::names::NameService;
use super::state::NetworkState;
use crate::Trace;

/// A network of simulated machines, which can be slow or cut. Clones are the same network.
///
/// [The module](crate::network) describes which properties of TCP it models. A seed determines all random
/// decisions, and events are traced. All machines must share one paused runtime with one thread.
///
/// ```
/// use std::time::Duration;
///
/// use catga_host::Host;
/// use catga_virtual_host::disk::SimDisk;
/// use catga_virtual_host::network::SimNetwork;
/// use catga_virtual_host::{Trace, VirtualHost};
/// use tokio::io::{AsyncReadExt, AsyncWriteExt};
///
/// catga_virtual_host::block_on(async {
///     let network = SimNetwork::new(7, Trace::new());
///     let one = VirtualHost::in_network(1, SimDisk::new(1), &network, "node1");
///     let two = VirtualHost::in_network(2, SimDisk::new(2), &network, "node2");
///     let listener = two.listen("0.0.0.0:5001".parse().expect("an address")).await?;
///     let mut there = one.connect("node2:5001").await?;
///     let (mut here, _) = listener.accept().await?;
///
///     network.cut("node1", "node2");
///     there.write_all(b"late").await?;
///     one.advance(Duration::from_secs(60)).await;
///     network.heal("node1", "node2");
///     let mut received = [0; 4];
///     here.read_exact(&mut received).await?;
///     assert_eq!(&received, b"late");
///     assert!(two.now() > Duration::from_secs(60));
///     std::io::Result::Ok(())
/// })
/// # .expect("a network in order");
/// ```
#[derive(Clone)]
pub struct SimNetwork {
    /// Locked for one call, which never waits.
    net: Arc<Mutex<NetworkState>>,
}

impl SimNetwork {
    /// A network without machines, with latencies of 0.1 to 2 ms. `seed` determines all random decisions;
    /// `trace` gets the events under the name `net`.
    pub fn new(seed: u64, trace: Trace) -> Self {
        Self { net: Arc::new(Mutex::new(NetworkState::new(seed, trace.named("net")))) }
    }

    /// Sets the default latency of all paths.
    pub fn set_latency(&self, range: RangeInclusive<Duration>) {
        self.with(|net| net.paths.latency = range);
    }

    /// Sets the latency in one direction.
    ///
    /// # Panics
    /// If there are no such machines.
    #[track_caller]
    pub fn set_latency_between(&self, from: &str, to: &str, range: RangeInclusive<Duration>) {
        let from = self.machine(from);
        let to = self.machine(to);
        self.with(|net| net.paths.set_latency(from, to, range));
    }

    /// Blocks the direction from `from` to `to` until it is healed. The other direction does not change.
    ///
    /// # Panics
    /// If there are no such machines.
    #[track_caller]
    pub fn cut(&self, from: &str, to: &str) {
        self.cut_direction(self.machine(from), self.machine(to));
    }

    /// Unblocks the direction from `from` to `to`. Blocked data is retransmitted, and arrives up to 200 ms
    /// and the latency later.
    ///
    /// # Panics
    /// If there are no such machines.
    #[track_caller]
    pub fn heal(&self, from: &str, to: &str) {
        self.heal_directions(&[(self.machine(from), self.machine(to))]);
    }

    /// Cuts both directions between `name` and every other machine that is attached now.
    ///
    /// # Panics
    /// If there is no such machine.
    #[track_caller]
    pub fn isolate(&self, name: &str) {
        let one = self.machine(name);
        for other in 0..self.with(|net| net.machines.len()) {
            self.cut_direction(one, other);
            self.cut_direction(other, one);
        }
    }

    /// Heals all directions.
    pub fn heal_all(&self) {
        self.heal_directions(&self.with(|net| net.paths.cuts()));
    }

    /// Resets all connections between two machines, like a firewall that loses its state. Data in flight is
    /// lost. New connections can be made.
    ///
    /// # Panics
    /// If there are no such machines.
    #[track_caller]
    pub fn reset(&self, a: &str, b: &str) {
        let a = self.machine(a);
        let b = self.machine(b);
        self.with(|net| {
            let between = net.connections.iter().filter(|(_, connection)| {
                [(a, b), (b, a)].contains(&connection.direction(Side::Caller))
            });
            let between: Vec<_> = between.map(|(connection, _)| *connection).collect();
            for connection in between {
                for side in [Side::Caller, Side::Listener] {
                    net.receive_reset(connection, side);
                }
            }
        });
    }

    /// Sets how names are resolved.
    pub fn set_name_service(&self, service: NameService) {
        self.with(|net| {
            net.name_service = service;
            net.note(format_args!("names {service:?}"));
        });
    }

    /// False for a machine without power.
    ///
    /// # Panics
    /// If there is no such machine.
    #[track_caller]
    pub fn has_power(&self, name: &str) -> bool {
        let machine = self.machine(name);
        self.with(|net| net.machines[machine].is_up)
    }

    /// Gives a machine without power another address, as a recreated container gets. Its name resolves to
    /// the new address, and another machine may get the old one.
    ///
    /// # Panics
    /// If there is no such machine, or it has power.
    #[track_caller]
    pub fn move_machine(&self, name: &str) {
        let machine = self.machine(name);
        self.with(|net| {
            let moved = &mut net.machines[machine];
            assert!(!moved.is_up, "only a machine without power can move");
            let former = moved.ip;
            let ip = net.addresses.exchange(moved.ip);
            moved.former_ip = Some(former);
            moved.ip = ip;
            net.counts.moves += 1;
            net.note(format_args!("{name} moves from {former} to {ip}"));
        });
    }

    /// How many ends of connections the process on a machine has open.
    ///
    /// # Panics
    /// If there is no such machine.
    #[track_caller]
    pub fn connections(&self, name: &str) -> usize {
        let machine = self.machine(name);
        self.with(|net| {
            net.connections.values().map(|connection| connection.open_ends(machine)).sum()
        })
    }

    /// The event counts of the network.
    pub fn counts(&self) -> Counts {
        self.with(|net| net.counts)
    }

    /// The trace of the network.
    pub(crate) fn trace(&self) -> Trace {
        self.with(|net| net.trace.clone())
    }

    /// Locks the network for `change`, and then wakes the tasks that are affected.
    pub(super) fn with<T>(&self, change: impl FnOnce(&mut NetworkState) -> T) -> T {
        let mut net = self.net.lock();
        let changed = change(&mut net);
        let wakes = std::mem::take(&mut net.wakes);
        drop(net);
        wakes.into_iter().for_each(std::task::Waker::wake);
        changed
    }

    /// Starts the task that processes the events when they are due. It ends with the network.
    pub(super) fn spawn_event_loop(&self) {
        let weak = Arc::downgrade(&self.net);
        let mut sleep = Box::pin(sleep_until(Instant::now()));
        tokio::spawn(poll_fn(move |cx| {
            while let Some(net) = weak.upgrade() {
                let next = Self { net }.with(|net| net.run_due(cx.waker()));
                let Some(due) = next else { return Poll::Pending };
                sleep.as_mut().reset(due);
                ready!(sleep.as_mut().poll(cx));
            }
            Poll::Ready(())
        }));
    }

    fn cut_direction(&self, from: MachineId, to: MachineId) {
        self.with(|net| {
            if net.paths.set_cut(from, to, true) {
                net.counts.cuts += 1;
                let from = &net.machines[from].name;
                let to = &net.machines[to].name;
                net.note(format_args!("cut {from} {to}"));
            }
        });
    }

    fn heal_directions(&self, directions: &[(MachineId, MachineId)]) {
        self.with(|net| {
            for &(from, to) in directions {
                if net.paths.set_cut(from, to, false) {
                    net.counts.heals += 1;
                    let from = &net.machines[from].name;
                    let to = &net.machines[to].name;
                    net.note(format_args!("heal {from} {to}"));
                }
            }
            // Releases all directions together, because a connection attempt needs both.
            net.release(|from, to| directions.contains(&(from, to)));
        });
    }

    #[track_caller]
    fn machine(&self, name: &str) -> MachineId {
        match self.with(|net| net.find(name)) {
            Some(machine) => machine,
            None => panic!("no machine of this network is called {name:?}"),
        }
    }
}

impl fmt::Debug for SimNetwork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = self
            .with(|net| Vec::from_iter(net.machines.iter().map(|machine| machine.name.clone())));
        f.debug_struct("SimNetwork")
            .field("machines", &names)
            .field("counts", &self.counts())
            .finish_non_exhaustive()
    }
}
