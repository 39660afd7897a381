//! Replaces the former build by the present one, node by node, during the faults.

use std::time::{Duration, Instant};

use anyhow::Result;
use catga_cli::client::{Call, Client};
use catga_crash_test::harness::as_operator;
use fastrand::Rng;

use crate::cluster::Cluster;
use crate::nemesis::stop;
use crate::plan::Plan;

/// How long one build may lead before it is asked to transfer the leadership to the other.
const TURN: Duration = Duration::from_secs(4);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Upgrades all nodes, if the plan has a former build. Each combination of builds gets an equal share of the time.
/// Returns how often the leadership moved from one build to the other.
///
/// # Errors
/// If the harness fails.
pub(crate) async fn run(cluster: &Cluster, plan: &Plan, mut rng: Rng) -> Result<u64> {
    if plan.former.is_none() {
        return Ok(0);
    }
    let share = plan.faults.div_f64((cluster.len() + 1) as f64);
    let mut order: Vec<_> = (0..cluster.len()).collect();
    rng.shuffle(&mut order);
    cluster.hold(order[order.len() - 1]).await.is_last_former = true;
    tokio::time::sleep(share).await;
    let mut moves = Moves::default();
    for (before, number) in order.iter().enumerate() {
        let mut node = cluster.hold(*number).await;
        stop(cluster, &mut node).await?;
        node.server.set_program(&plan.program);
        node.is_last_former = false;
        node.server.spawn()?;
        drop(node);
        let (new, old) = order.split_at(before + 1);
        if !old.is_empty() {
            moves.alternate(cluster, new, old, share, &mut rng).await;
        }
    }
    if moves.to_new == 0 || moves.to_old == 0 {
        cluster.report_failure(format!("the builds did not lead in turn; run longer: {moves:?}"));
    }
    Ok(moves.to_new + moves.to_old)
}

/// The changes of the leader between the builds.
#[derive(Debug, Default)]
struct Moves {
    to_new: u64,
    to_old: u64,
}

impl Moves {
    /// Lets the nodes `new` and the nodes `old` lead in turn, for the duration `lasts`.
    async fn alternate(
        &mut self,
        cluster: &Cluster,
        new: &[usize],
        old: &[usize],
        lasts: Duration,
        rng: &mut Rng,
    ) {
        let (began, mut turn_began, mut new_led) = (Instant::now(), Instant::now(), None);
        while began.elapsed() < lasts {
            tokio::time::sleep(POLL_INTERVAL).await;
            let Some((leader, _)) = cluster.leader().await else { continue };
            let new_leads = new.contains(&leader);
            if new_led.replace(new_leads) == Some(!new_leads) {
                *(if new_leads { &mut self.to_new } else { &mut self.to_old }) += 1;
                turn_began = Instant::now();
            } else if turn_began.elapsed() > TURN {
                let others = if new_leads { old } else { new };
                transfer(cluster, leader, others[rng.usize(..others.len())]).await;
            }
        }
    }
}

/// Asks the leader to transfer its leadership. Faults may prevent that, so the answer is ignored.
async fn transfer(cluster: &Cluster, leader: usize, to: usize) {
    let call = as_operator(Call::post(format!("/cluster/members/node{}/lead", to + 1), &()));
    let _ = Client::new(vec![cluster.addresses()[leader]]).timeout(TURN).send(&call).await;
}
