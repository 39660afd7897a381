//! Sends commands at a fixed rate, whether or not earlier ones are answered.

use std::process;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use catga::{Command, Fault, FaultCode, Node};
use harness::{Figures, Latency, resident_mb};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

/// The most calls whose tasks have not run yet. Further calls are not offered: their tasks would fill the memory
/// before the node sees them.
const UNSTARTED_MAX: usize = 4096;

const TICK: Duration = Duration::from_millis(1);

/// The calls that have ended in the measured time.
pub(super) struct Outcome {
    pub(super) offered: Figures,
    /// With the resident memory at the end.
    pub(super) done: Figures,
    /// With `overloaded`.
    pub(super) rejected: Figures,
    /// With any other fault.
    pub(super) failed: Figures,
    /// The resident memory at the end of the measured time, divided by that at its beginning.
    pub(super) memory_growth: f64,
}

struct Load<C> {
    node: Node,
    command: fn() -> C,
    unstarted: Semaphore,
    /// Of calls that are done, rejected and failed.
    latencies: Mutex<[Latency; 3]>,
}

/// Offers `rate` commands a second, and measures for `time` after the time to `settle`.
pub(super) async fn run<C: Command>(
    node: Node,
    command: fn() -> C,
    rate: f64,
    (settle, time): (Duration, Duration),
) -> Result<Outcome> {
    let empty = || std::array::from_fn(|_| Latency::new());
    let (unstarted, latencies) = (Semaphore::new(UNSTARTED_MAX), Mutex::new(empty()));
    let load = Arc::new(Load { node, command, unstarted, latencies });
    load.offer(rate, settle).await;
    *load.latencies.lock() = empty();
    let (before, start) = (resident_mb(process::id())?, Instant::now());
    let offered = load.offer(rate, time).await;
    let (after, seconds) = (resident_mb(process::id())?, start.elapsed().as_secs_f64());
    let [done, rejected, failed] = load
        .latencies
        .lock()
        .each_ref()
        .map(|latency| Figures::of(latency.len(), seconds, latency));
    Ok(Outcome {
        offered: Figures { ops_per_s: Some(offered as f64 / seconds), ..Figures::default() },
        done: Figures { rss_mb: Some(after), ..done },
        rejected,
        failed,
        memory_growth: after / before,
    })
}

impl<C: Command> Load<C> {
    /// Returns the number of calls.
    async fn offer(self: &Arc<Self>, rate: f64, time: Duration) -> usize {
        let (start, mut due, mut offered) = (Instant::now(), 0, 0);
        while start.elapsed() < time {
            let now = Instant::now();
            let new = ((now - start).as_secs_f64() * rate) as usize - due;
            let calls = self.unstarted.forget_permits(new);
            for _ in 0..calls {
                tokio::spawn(self.clone().call(now));
            }
            (due, offered) = (due + new, offered + calls);
            tokio::time::sleep(TICK).await;
        }
        offered
    }

    /// The latency includes the wait of the task for a thread.
    async fn call(self: Arc<Self>, made: Instant) {
        self.unstarted.add_permits(1);
        let kind = match self.node.send((self.command)()).await {
            Ok(_) => 0,
            Err(failure) if failure.fault().map(Fault::code) == Some(FaultCode::Overloaded) => 1,
            Err(_) => 2,
        };
        self.latencies.lock()[kind].record(made.elapsed());
    }
}
