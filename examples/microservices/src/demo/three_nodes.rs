//! Freezes and restarts single nodes of the inventory, which is a cluster of three. The other two nodes take the calls
//! meanwhile.

use std::cell::RefCell;
use std::io::{Write, stdout};
use std::time::{Duration, Instant};

use anyhow::Result;
use catga_fleet::Server;
use tokio::time::sleep;

use super::customer::{Case, Ledger};
use super::wait_for;

/// The least time for which a node is frozen. By then, the callers have given up the calls that wait for that node.
const FROZEN_FOR: Duration = Duration::from_secs(2);

/// Restarts one node after the other.
pub(super) async fn restart(nodes: &mut [&mut Server]) -> Result<()> {
    for node in nodes {
        node.stop().await?;
        node.spawn()?;
        node.wait_until_ready().await?;
    }
    Ok(writeln!(stdout(), "  rolling inventory restart has ended meanwhile")?)
}

/// Freezes a follower and then the leader. Each stays frozen until an order is placed without it.
pub(super) async fn freeze(nodes: &mut [&mut Server], ledger: &RefCell<Ledger>) -> Result<()> {
    let count = |case| ledger.borrow().sum_of(case).orders;
    for (what, is_leader) in [("follower", false), ("leader", true)] {
        // Look for a node with this role.
        let mut index = 0;
        while nodes[index].status().await.is_none_or(|status| status.is_leader != is_leader) {
            // During an election no node is the leader, so wait for an order before asking the next node.
            wait_for(Case::Placed, ledger).await?;
            index = (index + 1) % nodes.len();
        }

        let since = Instant::now();
        let placed_before = count(Case::Placed);
        let late_before = count(Case::TimedOut);
        nodes[index].pause()?;
        sleep(FROZEN_FOR).await;
        wait_for(Case::Placed, ledger).await?;
        nodes[index].resume()?;

        let placed = count(Case::Placed) - placed_before;
        let late = count(Case::TimedOut) - late_before;
        let ended = format!("{placed} orders are placed and {late} time out");
        let seconds = since.elapsed().as_secs_f64();
        writeln!(stdout(), "  frozen inventory {what:<9}{ended} in {seconds:.1} s")?;
    }
    Ok(())
}
