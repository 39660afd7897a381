use std::sync::Arc;
use std::time::Duration;

use catga_vocabulary::Offset;
use tokio::sync::{mpsc, watch};

use super::fixture::{Client, Fixture, PAUSE};
use super::random::Random;
use super::report::PASSED;
use super::{Check, Finding, LogHarness, Violation};
use crate::Log;

const CLIENTS: usize = 6;

/// The number of injected or removed faults.
const STEPS: usize = 40;

/// Clients append and read while nodes are isolated, crashed, restarted, trimmed and brought up to
/// date by snapshots, in an order derived from `seed`. Then rules 1 to 5 and 7 are checked.
///
/// At most a minority is unreachable at a time, so entries must still be acknowledged.
pub async fn log_faults<H: LogHarness>(harness: H, seed: u64) -> Check {
    let abilities = harness.abilities();
    if !abilities.isolate && !abilities.crash && !abilities.install {
        return Ok(Finding::NotApplicable("the harness cannot inject faults"));
    }
    let mut fixture = Fixture::open(harness).await?;
    let mut random = Random::new(seed);
    // Each client sends at most one violation and then stops.
    let (violations, mut found) = mpsc::channel(CLIENTS);
    let mut clients = Vec::new();
    for _ in 0..CLIENTS {
        // None while the client's node is down.
        let (offer, offered) = watch::channel(None);
        let client = RandomClient {
            offered,
            ledger: fixture.ledger.clone(),
            host: Arc::clone(&fixture.host),
            random: Random::new(random.next()),
        };
        let violations = violations.clone();
        let work = async move {
            if let Err(violation) = client.run().await {
                // The receiver is gone once the check has failed.
                let _ = violations.send(violation).await;
            }
        };
        drop(fixture.host.spawn("conformance-client", Box::pin(work)));
        clients.push(offer);
    }
    drop(violations);

    let mut unreachable = UnreachableNodes::default();
    for _ in 0..STEPS {
        step(&mut fixture, &mut random, &mut unreachable).await;
        for offer in &clients {
            let node = random.below(fixture.nodes());
            let node = if node > 0 { fixture.harness.leader().unwrap_or(node) } else { node };
            offer.send_replace(fixture.client(node).map(Arc::new));
        }
        wait_for_progress(&fixture, &mut random).await;
        if let Ok(violation) = found.try_recv() {
            return Err(violation);
        }
    }
    for node in unreachable.crashed.drain(..) {
        fixture.restart(node).await;
    }
    if abilities.isolate {
        fixture.harness.heal().await;
    }
    // The clients stop when their senders are dropped. Pending calls complete in bounded time.
    drop(clients);
    if let Some(violation) = found.recv().await {
        return Err(violation);
    }
    fixture.judge().await?;
    PASSED
}

#[derive(Default)]
struct UnreachableNodes {
    crashed: Vec<usize>,
    isolated: Vec<usize>,
}

impl UnreachableNodes {
    fn holds(&self, node: usize) -> bool {
        self.crashed.contains(&node) || self.isolated.contains(&node)
    }

    fn count(&self) -> usize {
        self.crashed.len() + self.isolated.len()
    }
}

/// Injects or removes one fault.
async fn step<H: LogHarness>(
    fixture: &mut Fixture<H>,
    random: &mut Random,
    unreachable: &mut UnreachableNodes,
) {
    let abilities = fixture.harness.abilities();
    let minority = (fixture.nodes() - 1) / 2;
    // Half of the faults hit the leader, where they matter most.
    let node = match fixture.harness.leader() {
        Some(leader) if random.below(2) == 0 => leader,
        _ => random.below(fixture.nodes()),
    };
    match random.below(6) {
        0 if abilities.isolate && unreachable.count() < minority && !unreachable.holds(node) => {
            fixture.harness.isolate(node).await;
            unreachable.isolated.push(node);
        }
        1 if abilities.isolate => {
            fixture.harness.heal().await;
            unreachable.isolated.clear();
        }
        2 if abilities.crash && unreachable.count() < minority && !unreachable.holds(node) => {
            fixture.crash(node).await;
            unreachable.crashed.push(node);
        }
        3 if !unreachable.crashed.is_empty() => {
            let node = unreachable.crashed.remove(0);
            fixture.restart(node).await;
        }
        4 => {
            if let Some(log) = fixture.harness.log(node)
                && let Some(upto) = fixture.recorder.checkpoint(node)
            {
                log.trim(upto).await;
            }
        }
        5 if abilities.install
            && unreachable.count() == 0
            && Some(node) != fixture.harness.leader() =>
        {
            fixture.harness.install_snapshot(node).await;
        }
        _ => {}
    }
}

/// Waits until some entries were acknowledged, or 200 ms have passed.
async fn wait_for_progress<H: LogHarness>(fixture: &Fixture<H>, random: &mut Random) {
    let enough = fixture.ledger.acknowledged() + random.below(40) as u64;
    let deadline = fixture.host.now() + Duration::from_millis(200);
    while fixture.ledger.acknowledged() < enough && fixture.host.now() < deadline {
        fixture.host.sleep(PAUSE).await;
    }
}

/// A client that appends, and sometimes requests a read index, until its sender is dropped.
struct RandomClient<L> {
    offered: watch::Receiver<Option<Arc<Client<L>>>>,
    ledger: super::ledger::Ledger,
    host: Arc<dyn catga_host::Host>,
    random: Random,
}

impl<L: Log> RandomClient<L> {
    async fn run(mut self) -> Result<(), Violation> {
        while self.offered.has_changed().is_ok() {
            let client = self.offered.borrow_and_update().clone();
            let before = self.ledger.acknowledged();
            if let Some(client) = client {
                if self.random.below(4) == 0 {
                    client.read_index().await?;
                } else {
                    let length = self.random.below(300);
                    client.append(&self.ledger.entry(length)).await?;
                }
            }
            if Offset(self.ledger.acknowledged()) == Offset(before) {
                // Wait before a retry after a rejection or an append in doubt.
                self.host.sleep(PAUSE).await;
            }
        }
        Ok(())
    }
}
