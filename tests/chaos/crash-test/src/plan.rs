use std::time::Duration;

/// The load and the kills of a crash test.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The number of clients, each with a customer of its own.
    pub clients: usize,
    /// The minimum number of acknowledged orders.
    pub orders: usize,
    /// The kills, in their order.
    pub kills: Vec<Kill>,
    /// The seed of all random choices. Timing still differs between runs.
    pub seed: u64,
}

/// One kill of a crash test.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Kill {
    /// The number of orders that must be acknowledged since the previous kill.
    pub orders: usize,
    /// The nodes to kill.
    pub target: Target,
    /// When to kill them.
    pub timing: KillTiming,
}

/// The nodes that a kill hits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Target {
    /// The leader. A single node is always the leader.
    Leader,
    /// A node that is not the leader.
    Follower,
    /// All nodes at once.
    All,
}

/// The state of the service when it is killed.
#[derive(Clone, Copy, Debug, PartialEq)]
#[non_exhaustive]
pub enum KillTiming {
    /// While requests are in flight.
    UnderLoad,
    /// After a burst: clients pause until the service is idle, then all send at once, and the kill
    /// follows after this duration.
    InBurst(Duration),
    /// Under load, and again during the restart, after this fraction of the last startup time.
    DuringStartup(f64),
    /// Under load, with a restart only after this many more acknowledged orders. With a short log, the
    /// other nodes have trimmed the entries that the node lacks.
    WithDowntime(usize),
    /// Like [`WithDowntime`](Self::WithDowntime), and killed again this many times while it catches up.
    DuringCatchUp(usize, u8),
}

impl Plan {
    /// Creates a plan with `kills` at random times, spread over the `orders`. `choose` draws the target
    /// and the timing of each.
    pub fn spread(
        clients: usize,
        orders: usize,
        kills: usize,
        seed: u64,
        mut choose: impl FnMut(&mut fastrand::Rng) -> (Target, KillTiming),
    ) -> Self {
        let mut rng = fastrand::Rng::with_seed(seed);
        let part = orders / (kills + 1);
        let mut kill = || {
            // At least one order, so that each kill hits clients under load.
            let orders = rng.usize(part / 2..=part + part / 2).max(1);
            let (target, timing) = choose(&mut rng);
            Kill { orders, target, timing }
        };
        Self { clients, orders, kills: (0..kills).map(|_| kill()).collect(), seed }
    }
}
